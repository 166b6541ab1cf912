//! [`Descriptors`]: the open files that pass from `run` to the watchdog, and from there to the launcher.
//!
//! Safe Rust can inherit only the three standard streams. A path such as `/proc/PID/fd/N` is no way around that, because the
//! kernel refuses it if the program is unreadable or has a file capability. So the child's standard input is a socket, over
//! which it receives the files (`SCM_RIGHTS`), among them the real standard input.

use std::{
    io::{self, IoSlice, IoSliceMut, PipeWriter},
    mem::MaybeUninit,
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::net::UnixStream,
    },
    process::Command,
};

use rustix::{
    cmsg_space,
    net::{
        RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
        SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
    },
};

/// The size of the control message that carries both descriptors.
const SPACE: usize = cmsg_space!(ScmRights(2));

/// The files that a process of `run` gets from its parent. Each is closed when that process executes another program.
#[derive(Debug)]
pub(super) struct Descriptors {
    /// The standard input of the command.
    pub(super) input: OwnedFd,
    /// The pipe for [`Report`](super::protocol::Report)s to `run`.
    pub(super) report: PipeWriter,
}

impl Descriptors {
    /// Sends them to the process that `child` will start, and returns the socket that leads to its standard input.
    pub(super) fn send(&self, child: &mut Command) -> io::Result<UnixStream> {
        let (socket, other) = UnixStream::pair()?;
        let descriptors = [self.input.as_fd(), self.report.as_fd()];
        let mut space = [MaybeUninit::uninit(); SPACE];
        let mut message = SendAncillaryBuffer::new(&mut space);
        message.push(SendAncillaryMessage::ScmRights(&descriptors));
        // A stream carries descriptors only together with data.
        sendmsg(&socket, &[IoSlice::new(&[0])], &mut message, SendFlags::empty())?;
        child.stdin(OwnedFd::from(other));
        Ok(socket)
    }

    /// Takes those that the parent has sent before it started this process.
    pub(super) fn receive() -> io::Result<Self> {
        let mut space = [MaybeUninit::uninit(); SPACE];
        let mut message = RecvAncillaryBuffer::new(&mut space);
        let data = &mut [0];
        recvmsg(io::stdin(), &mut [IoSliceMut::new(data)], &mut message, RecvFlags::CMSG_CLOEXEC)?;
        if let Some(RecvAncillaryMessage::ScmRights(mut descriptors)) = message.drain().next()
            && let (Some(input), Some(report)) = (descriptors.next(), descriptors.next())
        {
            return Ok(Self { input, report: report.into() });
        }
        Err(io::Error::other("the standard input was not passed on; raise the limit of open files"))
    }
}
