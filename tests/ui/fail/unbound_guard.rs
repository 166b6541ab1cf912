#![deny(unused_must_use)]

async fn unbound(client: tairlock::Client) -> Result<(), tairlock::Error> {
    client.lock("a").acquire().await?;
    Ok(())
}

fn main() {
    drop(unbound(tairlock::Client::in_memory()));
}
