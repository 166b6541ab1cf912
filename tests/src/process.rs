//! Child processes that end with the tests, and whose ending can be awaited.

use std::io;
use std::path::Path;
use std::process::{Child, Command};
use std::sync::mpsc::{Sender, channel};
use std::sync::{LazyLock, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, kill_process, test_kill_process, waitid,
    waitpid,
};

use crate::real_time::poll_for;

type SpawnRequest = (Command, Sender<io::Result<Child>>);

/// Every child that was started.
static CHILDREN: Mutex<Vec<Pid>> = Mutex::new(Vec::new());

/// The thread that starts all children. The kernel kills a child when the *thread* that started it
/// ends; this one ends with the process, however the process ends.
static SPAWNER: LazyLock<Mutex<Sender<SpawnRequest>>> = LazyLock::new(|| {
    let (requests, inbox) = channel::<SpawnRequest>();
    thread::spawn(move || {
        for (mut command, reply) in inbox {
            let mut children = CHILDREN.lock().unwrap_or_else(PoisonError::into_inner);
            let _ = reply.send(command.spawn().inspect(|it| children.push(Pid::from_child(it))));
        }
    });
    Mutex::new(requests)
});

/// A command for `program` which is killed when this process is gone: a server that lives in a
/// `static` is never dropped.
pub(crate) fn command(program: &Path) -> Command {
    if !Path::new("/usr/bin/setpriv").is_file() {
        return Command::new(program);
    }
    let mut command = Command::new("/usr/bin/setpriv");
    command.args(["--pdeathsig", "KILL", "--"]).arg(program);
    command
}

pub(crate) fn spawn(command: Command) -> io::Result<Child> {
    let (reply, outcome) = channel();
    let requests = SPAWNER.lock().unwrap_or_else(PoisonError::into_inner);
    requests.send((command, reply)).map_err(io::Error::other)?;
    drop(requests);
    outcome.recv().map_err(io::Error::other)?
}

pub(crate) fn signal(pid: u32, signal: Signal) -> io::Result<()> {
    Ok(kill_process(to_pid(pid)?, signal)?)
}

/// Waits until `child` has ended, and returns whether it did within `bound`.
pub(crate) fn wait(child: &mut Child, bound: Duration) -> io::Result<bool> {
    let ended = poll_for(bound, || child.try_wait().transpose().ok_or(()));
    Ok(ended.ok().transpose()?.is_some())
}

/// Returns whether `child` has ended, and nobody has waited for that.
pub(crate) fn is_zombie(child: &Child) -> bool {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    matches!(waitid(WaitId::Pid(Pid::from_child(child)), options), Ok(Some(_)))
}

/// Returns whether a process has this ID.
pub(crate) fn exists(pid: u32) -> bool {
    to_pid(pid).is_ok_and(|pid| test_kill_process(pid) != Err(Errno::SRCH))
}

/// Kills the children that still run, and ends this process with success.
pub(crate) fn exit() -> ! {
    let children = CHILDREN.lock().unwrap_or_else(PoisonError::into_inner);
    for &child in &*children {
        // The ID of a child that has ended may belong to another process by now.
        if matches!(waitpid(Some(child), WaitOptions::NOHANG), Ok(None)) {
            _ = kill_process(child, Signal::KILL);
        }
    }
    std::process::exit(0)
}

fn to_pid(pid: u32) -> io::Result<Pid> {
    i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or_else(|| io::ErrorKind::NotFound.into())
}
