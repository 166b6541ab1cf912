//! [`Customers`]: HTTP clients that disconnect, and repeat a request until its outcome is final.

use std::{
    io::{self, Read as _, Write as _},
    net::TcpStream,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use tairlock_offline::random::Random;
use tairlock_tests::HANG_TIMEOUT;

use super::{
    fleet::Addresses,
    log::{Entry, KEY_PREFIX, Log, Route},
    pause,
};

const CUSTOMERS: u64 = 24;

pub(super) struct Customers<'a> {
    count: u64,
    /// The number of payments that may begin.
    admitted: AtomicU64,
    begun: AtomicU64,
    addresses: Addresses,
    log: &'a Log,
}

impl<'a> Customers<'a> {
    pub(super) const fn new(count: u64, addresses: Addresses, log: &'a Log) -> Self {
        Self { count, admitted: AtomicU64::new(0), begun: AtomicU64::new(0), addresses, log }
    }

    pub(super) fn admit(&self, count: u64) {
        self.admitted.store(count, Relaxed);
    }

    /// Lets no further payment begin.
    pub(super) fn dismiss(&self) {
        self.begun.store(self.count, Relaxed);
    }

    pub(super) fn begun(&self) -> u64 {
        self.begun.load(Relaxed)
    }

    /// Makes all payments, as they are admitted.
    pub(super) fn pay(&self, seed: u64) {
        let latency_ms = AtomicU64::new(100);
        self.for_each(seed, |payment, random| {
            let disconnects = random.chance(400);
            if let Some(cue) = self.log.cue_to_disconnect(payment) {
                let (_connection, sent) = (send(&self.addresses, payment, random), Instant::now());
                // In an outage the request never reaches the bank.
                while !cue.exists() && sent.elapsed() < Duration::from_secs(3) {
                    pause(Duration::from_millis(20));
                }
            } else if disconnects {
                // The customer disconnects at any step of the request, however fast the machine is.
                let _connection = send(&self.addresses, payment, random);
                pause(
                    Duration::from_millis(random.below(latency_ms.load(Relaxed) as usize) as u64),
                );
            }
            // The customer clicks twice.
            let _duplicate = random.chance(150).then(|| send(&self.addresses, payment, random));
            let began = Instant::now();
            self.settle(payment, random);
            if !disconnects {
                latency_ms.store(began.elapsed().as_millis().clamp(1, 500) as u64, Relaxed);
            }
        });
    }

    /// Repeats the `payments`, and logs their final states.
    pub(super) fn ask_again(payments: &[u64], addresses: Addresses, log: &'a Log) {
        let customers = Self::new(payments.len() as u64, addresses, log);
        customers.admit(customers.count);
        customers.for_each(0, |nth, random| {
            let payment = payments[nth as usize];
            if let Some(is_known) = customers.settle(payment, random) {
                log.append(&Entry::Final { payment, is_known });
            }
        });
    }

    fn for_each(&self, seed: u64, act: impl Fn(u64, &mut Random) + Sync) {
        let customer = |mut random: Random| {
            while self.begun() < self.count {
                let next = |begun| (begun < self.admitted.load(Relaxed)).then_some(begun + 1);
                match self.begun.try_update(Relaxed, Relaxed, next) {
                    Ok(payment) => act(payment, &mut random),
                    Err(_) => pause(Duration::from_millis(100)),
                }
            }
        };
        thread::scope(|scope| {
            for nth in 0..CUSTOMERS {
                scope.spawn(move || customer(Random::new(seed.wrapping_add(nth))));
            }
        });
    }

    /// Repeats the request until the outcome is final, and returns whether it is known. Returns `None` after a failure.
    fn settle(&self, payment: u64, random: &mut Random) -> Option<bool> {
        let (began, mut backoff) = (Instant::now(), Duration::from_millis(10));
        loop {
            let mut response = String::new();
            let read = send(&self.addresses, payment, random)
                .and_then(|mut it| it.read_to_string(&mut response));
            let body = response.split_once("\r\n\r\n").map_or("", |(_, body)| body);
            match read.ok().and_then(|_| response.split(' ').nth(1)) {
                Some("200") => {
                    self.log.append(&Entry::Acknowledged { payment, receipt: body.into() });
                    return Some(true);
                }
                Some("409") if body.contains("unfinished") => return Some(false),
                None | Some("402" | "409" | "423" | "503") if began.elapsed() < HANG_TIMEOUT => {}
                _ => {
                    self.log.append(&Entry::Failed { payment, response });
                    return None;
                }
            }
            pause(backoff);
            backoff = (backoff * 2).min(Duration::from_millis(400));
        }
    }
}

pub(super) fn send(
    addresses: &Addresses,
    payment: u64,
    random: &mut Random,
) -> io::Result<TcpStream> {
    // Under the lock, so that no request goes to a port that its instance has given up.
    let addresses = addresses.lock().expect("no panic");
    let stream = TcpStream::connect(addresses[random.below(addresses.len())])?;
    drop(addresses);
    request(stream, payment)
}

/// Sends the request for `payment` on `stream`.
pub(super) fn request(mut stream: TcpStream, payment: u64) -> io::Result<TcpStream> {
    stream.set_read_timeout(Some(HANG_TIMEOUT))?;
    let path = if Route::of(payment) == Route::Layer { "layer" } else { "once" };
    let request = format!(
        "POST /{path}/{payment} HTTP/1.1\r\nhost: shop.test\r\nconnection: close\r\n\
             idempotency-key: {KEY_PREFIX}{payment}\r\ncontent-length: 0\r\n\r\n"
    );
    stream.write_all(request.as_bytes())?;
    Ok(stream)
}
