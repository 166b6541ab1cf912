//! The processes below this one, and signals to them.

use std::{collections::HashMap, fs};

use rustix::process::{
    Pid, PidfdFlags, Signal, WaitOptions, getpid, kill_process, pidfd_open, pidfd_send_signal, wait,
};

use crate::output::shown;

/// A process and its parent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Process {
    id: Pid,
    parent: Pid,
}

/// Returns the children of this process. Their IDs are not reused before it has waited for them.
pub(super) fn children() -> Vec<Pid> {
    let own = getpid();
    all().into_iter().filter(|process| process.parent == own).map(|process| process.id).collect()
}

/// Sends SIGTERM to every process below this one that is not in `signaled`, and adds it there with its name.
pub(super) fn terminate_descendants(signaled: &mut HashMap<Pid, String>) {
    let all = all();
    let mut found = vec![getpid()];
    let mut next = 0;
    while let Some(&parent) = found.get(next) {
        next += 1;
        for process in all.iter().filter(|process| process.parent == parent) {
            found.push(process.id);
            signaled.entry(process.id).or_insert_with(|| {
                let name = fs::read(format!("/proc/{}/comm", process.id.as_raw_nonzero()));
                terminate(*process);
                shown(name.unwrap_or_default().trim_ascii_end())
            });
        }
    }
}

/// Sends SIGTERM, unless the process has ended and another one has its ID.
fn terminate(process: Process) {
    let Ok(handle) = pidfd_open(process.id, PidfdFlags::empty()) else { return };
    if parent_of(process.id) == Some(process.parent) {
        // The process may have ended.
        _ = pidfd_send_signal(&handle, Signal::TERM);
        // A stopped process handles no signal.
        _ = pidfd_send_signal(&handle, Signal::CONT);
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
    let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };
    let ids = entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let ids = ids.filter_map(Pid::from_raw);
    ids.filter_map(|id| Some(Process { id, parent: parent_of(id)? })).collect()
}

fn parent_of(process: Pid) -> Option<Pid> {
    let text = fs::read(format!("/proc/{}/stat", process.as_raw_nonzero())).ok()?;
    let text = String::from_utf8_lossy(&text);
    // The name in parentheses may contain anything. The state and the parent follow it.
    let (_, rest) = text.rsplit_once(')')?;
    Pid::from_raw(rest.split_whitespace().nth(1)?.parse().ok()?)
}
