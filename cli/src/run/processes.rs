//! The processes below this one, and signals to them.

use std::{
    collections::{HashMap, VecDeque},
    fs,
};

use anyhow::ensure;
use rustix::{
    io::Errno,
    process::{
        Pid, PidfdFlags, Signal, WaitOptions, getpid, kill_process, pidfd_open, pidfd_send_signal,
        wait,
    },
};

use crate::output::shown;

/// A process and its parent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Process {
    id: Pid,
    parent: Pid,
    /// The time of its start in clock ticks, which tells it from a later process with the same ID; `None` if `/proc` hides it.
    started: Option<u64>,
}

impl Process {
    fn read(id: Pid) -> Option<Self> {
        let fields = status_fields(id)?;
        Some(Self { id, parent: parse_id(fields.get(1)?)?, started: fields.get(19)?.parse().ok() })
    }
}

/// Returns the process group of a process; `None` if its leader is outside of this PID namespace, as after `nsenter`.
///
/// The number of such a group is 0, which rustix' `getpgid` and `getpgrp` must never return.
pub(super) fn group_of(id: Pid) -> Option<Pid> {
    parse_id(status_fields(id)?.get(2)?)
}

/// Returns the fields of proc_pid_stat(5) that follow the name: the state, the parent, the group, and so on.
fn status_fields(id: Pid) -> Option<Vec<String>> {
    let text = fs::read(format!("/proc/{}/stat", id.as_raw_nonzero())).ok()?;
    let text = String::from_utf8_lossy(&text);
    // The name in parentheses may contain anything.
    Some(text.rsplit_once(')')?.1.split_whitespace().map(str::to_owned).collect())
}

/// Checks that `/proc` has what `run` needs: the processes by the IDs that they have here, and this program.
pub(super) fn check_proc() -> anyhow::Result<()> {
    // The IDs of another PID namespace would send the signals to the wrong processes.
    let own = fs::read_link("/proc/self").ok().and_then(|id| parse_id(id.to_str()?));
    ensure!(
        own == Some(getpid()),
        "cannot supervise a command: /proc is missing, or belongs to another PID namespace; \
         mount it, as `unshare --mount-proc` does"
    );
    let program = fs::read_link("/proc/self/exe").unwrap_or_default();
    let name = program.file_name().unwrap_or_default().to_string_lossy();
    ensure!(
        !(name.starts_with("ld") && name.contains(".so")),
        "cannot start the watchdog: tairlock was started through the dynamic loader; execute it directly"
    );
    Ok(())
}

/// Returns the children of this process. Their IDs are not reused before it has waited for them.
pub(super) fn children() -> Vec<Pid> {
    children_of(getpid(), &all()).into_iter().map(|process| process.id).collect()
}

/// Sends SIGTERM to every process below this one that is not in `signaled`, and adds it there with its name.
///
/// The new children of a process that has had its signal are spared while it lives, because they may be its cleanup.
pub(super) fn terminate_descendants(signaled: &mut HashMap<Pid, String>) {
    let all = all();
    let mut found = VecDeque::from(children_of(getpid(), &all));
    while let Some(process) = found.pop_front() {
        signaled.entry(process.id).or_insert_with(|| {
            found.extend(children_of(process.id, &all));
            let name = fs::read(format!("/proc/{}/comm", process.id.as_raw_nonzero()));
            terminate(process);
            shown(name.unwrap_or_else(|_| b"?".to_vec()).trim_ascii_end())
        });
    }
}

/// Sends SIGTERM, unless the process has ended and another one has its ID.
fn terminate(process: Process) {
    // A handle rules out that the ID is reused between the check and the signal. Linux before 5.3 has none, and a container's
    // filter may refuse either call. The signal then goes to the ID, which the kernel reuses only after all others.
    let handle = pidfd_open(process.id, PidfdFlags::empty());
    // An unchanged parent would be the wrong test: a shell dies of its SIGTERM at once, and its children have a new parent
    // before their turn comes.
    if Process::read(process.id).and_then(|now| now.started) != process.started {
        return;
    }
    // A stopped process handles no signal.
    for signal in [Signal::TERM, Signal::CONT] {
        let sent =
            handle.as_ref().map_err(|error| *error).and_then(|it| pidfd_send_signal(it, signal));
        if sent.is_err_and(|error| error != Errno::SRCH) {
            // The process may have ended.
            _ = kill_process(process.id, signal);
        }
    }
}

/// Kills the children of this process except `spared`. The children of each become its own children, for the next call.
pub(super) fn kill_children(spared: &[Pid]) {
    for child in children().into_iter().filter(|child| !spared.contains(child)) {
        _ = kill_process(child, Signal::KILL);
    }
}

/// Kills every process below this one except `spared`, and returns when they have ended.
pub(super) fn kill_descendants(spared: &[Pid]) {
    while children().iter().any(|child| !spared.contains(child)) {
        kill_children(spared);
        // The error is that there is no child, which the loop finds out.
        _ = wait(WaitOptions::empty());
    }
}

/// Collects every child that ends. In a container, the orphans of other programs become children of process 1.
pub(super) async fn reap_orphans(mut child_ended: tokio::signal::unix::Signal) {
    loop {
        while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
        child_ended.recv().await;
    }
}

fn all() -> Vec<Process> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| parse_id(entry.file_name().to_str()?));
    ids.filter_map(Process::read).collect()
}

/// Returns the children of `parent` in `all`, and those that only its threads list.
///
/// With `hidepid`, as under systemd's `ProtectProc`, `all` lacks a process that has a file capability. The threads' lists
/// alone would not do, because not every kernel has them.
fn children_of(parent: Pid, all: &[Process]) -> Vec<Process> {
    let mut children: Vec<_> = all.iter().filter(|it| it.parent == parent).copied().collect();
    let threads = fs::read_dir(format!("/proc/{}/task", parent.as_raw_nonzero()));
    for thread in threads.into_iter().flatten().flatten() {
        let listed = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        for id in listed.split_whitespace().filter_map(parse_id) {
            if children.iter().all(|child| child.id != id) {
                children.push(Process::read(id).unwrap_or(Process { id, parent, started: None }));
            }
        }
    }
    children
}

fn parse_id(text: &str) -> Option<Pid> {
    Pid::from_raw(text.parse().ok()?)
}
