//! A TCP link that can be cut, stalled, delayed and mended, whatever the protocol.
//!
//! Replication is not the protocol of commands and replies that `Proxy` reads, so a link does not parse
//! its bytes.

use std::{
    io::{self, Read as _, Write as _},
    net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, mpsc},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// A link from a free port of 127.0.0.1 to one address; it ends when dropped.
#[derive(Debug)]
pub struct TcpLink {
    addr: SocketAddr,
    shared: Arc<Shared>,
    acceptor: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    mode: LinkMode,
    open: Vec<TcpStream>,
    backs_off: bool,
    /// The time that bytes take from the far end; `None` if the link cannot delay them.
    delay: Option<Duration>,
    /// The address that has replaced the first one.
    redirected: Option<SocketAddr>,
    /// The offset and the bytes by which a stalled sender names itself in its first message.
    stalled_sender: Option<(usize, Vec<u8>)>,
}

impl State {
    fn stalls(&self, first_message: &[u8]) -> bool {
        let is_named = |(offset, name): &(usize, Vec<u8>)| {
            first_message.get(*offset..).is_some_and(|rest| rest.starts_with(name))
        };
        self.mode == LinkMode::Stalled || self.stalled_sender.as_ref().is_some_and(is_named)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum LinkMode {
    #[default]
    Whole,
    Cut,
    Stalled,
    Gone,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl TcpLink {
    /// A link to `upstream`.
    ///
    /// # Errors
    ///
    /// The error of binding a port.
    pub fn to(upstream: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let addr = listener.local_addr()?;
        let shared = Arc::new(Shared::default());
        let acceptor = thread::spawn({
            let shared = Arc::clone(&shared);
            move || {
                for near in listener.incoming().flatten() {
                    match shared.lock().mode {
                        LinkMode::Gone => break,
                        LinkMode::Cut => continue,
                        LinkMode::Whole | LinkMode::Stalled => {}
                    }
                    let upstream = shared.lock().redirected.unwrap_or(upstream);
                    // Without a server behind it, the near side sees its connection close.
                    _ = join(&shared, near, upstream);
                }
            }
        });
        Ok(Self { addr, shared, acceptor: Some(acceptor) })
    }

    /// Delays stalled bytes by a further eighth of their wait, as the backoff of TCP's retransmissions does. After a stall, newer
    /// connections then overtake older ones.
    #[must_use]
    pub fn with_backoff(self) -> Self {
        self.shared.lock().backs_off = true;
        self
    }

    /// The near end.
    #[must_use]
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Closes what is open, and whatever comes until [`mend`](Self::mend).
    pub fn cut(&self) {
        self.set(LinkMode::Cut);
    }

    /// Leaves everything open and lets nothing through until [`mend`](Self::mend), which loses none of
    /// it.
    pub fn stall(&self) {
        self.set(LinkMode::Stalled);
    }

    /// As [`stall`](Self::stall), only for senders whose first message has `name` at `offset`.
    pub fn stall_sender(&self, offset: usize, name: &[u8]) {
        self.shared.lock().stalled_sender = Some((offset, name.to_vec()));
    }

    /// Lets the bytes from the far end take this time. It applies to the connections that were opened after the first call.
    pub fn delay(&self, by: Duration) {
        self.shared.lock().delay = Some(by);
    }

    /// Accepts connections and passes bytes again.
    pub fn mend(&self) {
        self.set(LinkMode::Whole);
    }

    /// Leads new connections to `upstream`, as the endpoint of a hosted server does after a failover.
    pub fn redirect(&self, upstream: SocketAddr) {
        self.shared.lock().redirected = Some(upstream);
    }

    fn set(&self, mode: LinkMode) {
        let mut state = self.shared.lock();
        state.mode = mode;
        state.stalled_sender = None;
        if matches!(mode, LinkMode::Cut | LinkMode::Gone) {
            for stream in state.open.drain(..) {
                _ = stream.shutdown(Shutdown::Both);
            }
        }
        drop(state);
        self.shared.changed.notify_all();
    }
}

fn join(shared: &Arc<Shared>, near: TcpStream, upstream: SocketAddr) -> io::Result<()> {
    let far = TcpStream::connect(upstream)?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    shared.lock().open.extend([near.try_clone()?, far.try_clone()?]);
    let has_delay = shared.lock().delay.is_some();
    for (from, to, is_delayed) in
        [(near.try_clone()?, far.try_clone()?, false), (far, near, has_delay)]
    {
        let shared = Arc::clone(shared);
        thread::spawn(move || {
            if is_delayed {
                pass_delayed(&shared, &from, &to);
            } else {
                pass(&shared, &from, |bytes| (&to).write_all(bytes).is_ok());
            }
            _ = from.shutdown(Shutdown::Both);
            _ = to.shutdown(Shutdown::Both);
        });
    }
    Ok(())
}

/// Reads on while earlier bytes are under way, so that their delays do not add up.
fn pass_delayed(shared: &Shared, from: &TcpStream, mut to: &TcpStream) {
    let (sender, chunks) = mpsc::channel::<(Instant, Vec<u8>)>();
    thread::scope(|scope| {
        scope.spawn(move || {
            chunks.into_iter().try_for_each(|(due, bytes)| {
                #[expect(clippy::disallowed_methods, reason = "the delay is the fault")]
                thread::sleep(due.saturating_duration_since(Instant::now()));
                to.write_all(&bytes)
            })
        });
        let due = || Instant::now() + shared.lock().delay.unwrap_or_default();
        pass(shared, from, move |bytes| sender.send((due(), bytes.to_vec())).is_ok());
    });
}

fn pass(shared: &Shared, mut from: &TcpStream, deliver: impl Fn(&[u8]) -> bool) {
    let mut buffer = [0; 16 * 1024];
    let mut first = None;
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        let first = first.get_or_insert_with(|| buffer[..count].to_vec());
        let mut state = shared.lock();
        let stalled_at = (state.backs_off && state.mode == LinkMode::Stalled).then(Instant::now);
        while state.stalls(first) {
            state = shared.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        drop(state);
        if let Some(stalled_at) = stalled_at {
            #[expect(clippy::disallowed_methods, reason = "the delay is the fault")]
            thread::sleep(stalled_at.elapsed() / 8);
        }
        if !deliver(&buffer[..count]) {
            break;
        }
    }
}

impl Drop for TcpLink {
    fn drop(&mut self) {
        self.set(LinkMode::Gone);
        // A connection wakes the acceptor, which then ends.
        let woken = TcpStream::connect(self.addr).is_ok();
        if let Some(acceptor) = self.acceptor.take().filter(|_| woken) {
            _ = acceptor.join();
        }
    }
}
