# Named steps with a closing table of where the time went; sourced by tests/run and .ci/run.
# shellcheck shell=bash

export TAIRLOCK_CACHE=${TAIRLOCK_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/tairlock}
export PATH=$TAIRLOCK_CACHE/tools/bin:$PATH

# Most tests wait for servers and for time, not for a core.
cores=$(nproc 2>/dev/null || getconf _NPROCESSORS_ONLN)
export NEXTEST_TEST_THREADS=${NEXTEST_TEST_THREADS:-$((3 * cores))}

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# A step's output, kept until the end to repeat its failures there. A script within a step leaves that to the outer one.
step_output=$scratch/output
nested=${TAIRLOCK_STEP:-}
export TAIRLOCK_STEP=yes
failures=

step_names=()
step_seconds=()
step_results=()
failed=0

# Parts of the names of the steps that run. Without any, all do.
selected=()

is_selected() {
    local part
    [ ${#selected[@]} -gt 0 ] || return 0
    for part in "${selected[@]}"; do [[ $1 != *"$part"* ]] || return 0; done
    return 1
}

# step NAME COMMAND…: runs it if it is selected.
step() {
    is_selected "$1" || return 0
    run_step "$@"
}

# run_step NAME COMMAND…: runs it, notes the time, and goes on if it fails: see $failed.
run_step() {
    local name=$1 began=$SECONDS status
    shift
    printf '\n=== %s\n' "$name"
    # In a subshell with -e, and not as part of a condition, which would switch -e off inside.
    set +e
    (
        set -e
        "$@"
    ) 2>&1 | tee "$step_output"
    status=${PIPESTATUS[0]}
    set -e
    step_names+=("$name")
    step_seconds+=($((SECONDS - began)))
    if [ "$status" -eq 0 ]; then
        step_results+=(ok)
    else
        step_results+=("FAILED ($status)")
        failed=$((failed + 1))
        failures+=$(printf '\n=== %s: failures\n' "$name" && failures_in "$step_output")$'\n'
    fi
}

# failures_in FILE: what failed tests printed, and the errors of cargo and the compiler. 50 lines of each are enough.
failures_in() {
    awk '
        /^failures:$/ || /^error/ || /^ +(FAIL|TIMEOUT|SIG[A-Z]+) \[/ { left = 50 }
        /^test result:/ || /^ +Running / { left = 0 }
        /^ +[0-9]+: / || /^ +at / { next } # a backtrace
        /^ *[0-9]+:[CMSX] / { next } # the log of a server
        / VIOLATION / { print substr($0, 1, 600); next } # a finding of tests/torture
        left > 0 { left--; print }
    ' "$1" | tail -n 300
}

# Passes on the output of `cargo test`, and fails if no test ran. Cargo itself succeeds when a filter matches nothing.
require_a_test() {
    tee "$scratch/tests"
    grep -q '^running [1-9]' "$scratch/tests" && return
    echo 'error: no test ran' >&2
    return 1
}

# skip NAME WHY: a step that can't be done here, and is not counted as done.
skip() {
    step_names+=("$1")
    step_seconds+=(0)
    step_results+=("skipped: $2")
}

# Prints the failures and the table, and ends the script: with 1 if a step failed.
close() {
    local nth total=0
    [ -n "$nested" ] || printf '%s' "$failures"
    printf '\n%-42s %9s  %s\n' step seconds result
    for nth in "${!step_names[@]}"; do
        total=$((total + step_seconds[nth]))
        printf '%-42s %9d  %s\n' "${step_names[nth]}" "${step_seconds[nth]}" "${step_results[nth]}"
    done
    printf '%-42s %9d\n' total "$total"
    if [ "$failed" -eq 0 ]; then exit 0; fi
    printf '%d of %d steps failed\n' "$failed" "${#step_names[@]}"
    exit 1
}

# with_compiler RUSTC COMMAND…: conda-forge's compiler is older than the project's, so it gets the
# parts of the standard library that have become stable since then as unstable features.
with_compiler() {
    if [ "$("$1" --version)" = "$(rustc --version)" ]; then
        RUSTC=$1 "${@:2}"
    else
        RUSTC=$1 RUSTC_BOOTSTRAP=1 RUSTFLAGS="${RUSTFLAGS:-} -Zcrate-attr=feature(drop_guard,int_format_into)" "${@:2}"
    fi
}
