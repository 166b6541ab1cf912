//! The errors after which a retry is safe, from `docs/guide/once.md`.

use std::net::{TcpListener, TcpStream};

use anyhow::Context as _;

pub(super) fn is_refusal(error: &anyhow::Error) -> bool {
    let cause = error.root_cause().downcast_ref::<std::io::Error>();
    cause.is_some_and(|cause| cause.kind() == std::io::ErrorKind::ConnectionRefused)
}

#[test]
fn closed_port_is_a_refusal_but_a_hang_up_is_not() -> anyhow::Result<()> {
    let server = TcpListener::bind("127.0.0.1:0")?;
    let mut stream = TcpStream::connect(server.local_addr()?)?;
    // Nobody listens on the port of an open client, and no other test can take it.
    let refused = TcpStream::connect(stream.local_addr()?);
    assert!(is_refusal(&refused.context("cannot send the mail").unwrap_err()));

    drop(server.accept()?);
    let unanswered = std::io::Read::read_exact(&mut stream, &mut [0]);
    assert!(!is_refusal(&unanswered.context("cannot send the mail").unwrap_err()));
    Ok(())
}
