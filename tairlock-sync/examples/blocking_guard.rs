//! A guard in blocking code: two threads change the prices, one after the other.
#![allow(clippy::print_stdout, reason = "an example prints what it does")]

use std::{thread, time::Duration};

use tairlock_sync::{Client, Error};

fn change_prices(client: &Client, clerk: &str) -> Result<(), Error> {
    // The lock is renewed until the guard is dropped. `let _ =` would drop it at once.
    let _guard = client.lock("lock:prices").acquire()?;
    println!("{clerk} begins");
    thread::sleep(Duration::from_millis(100));
    println!("{clerk} is done");
    Ok(())
}

fn main() -> Result<(), Error> {
    let client = Client::in_memory(); // or Client::from_env()?

    thread::scope(|scope| {
        let ann = scope.spawn(|| change_prices(&client, "Ann"));
        change_prices(&client, "Bob")?;
        ann.join().expect("the thread does not panic")
    })
}
