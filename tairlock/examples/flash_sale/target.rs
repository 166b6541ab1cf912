//! The target of the sale: the embedded server, or a server that several processes share.

use std::{
    sync::{Arc, atomic::Ordering},
    time::{SystemTime, UNIX_EPOCH},
};

use anyhow::Context as _;
use redis::{AsyncCommands as _, aio::MultiplexedConnection};
use tairlock::{Client, Versioned, memory::SharedStore};

use crate::{
    args::Args,
    count::Counts,
    report::{Row, grouped},
    shop::Shop,
    strategies::{Strategy, optimistic_retry},
    warehouse::{Shelf, Warehouse},
};

/// The server that the sale is held on.
pub(crate) enum Target {
    /// The embedded server, in this process.
    Embedded { client: Client, store: Arc<SharedStore>, shelf: Arc<Shelf>, shop: Arc<Shop> },
    /// A real server.
    Server { url: String, client: Client, connection: MultiplexedConnection, sku: String },
}

impl Target {
    /// Connects to the server of `args`, if they name one.
    pub(crate) async fn open(args: &Args) -> anyhow::Result<Self> {
        // Two sales on one server must not share an article.
        let sku = format!("lamp-{:x}", SystemTime::now().duration_since(UNIX_EPOCH)?.as_micros());
        let Some(url) = &args.url else {
            let store = Arc::new(SharedStore::default());
            let client = Client::builder().in_memory_with(Arc::clone(&store)).build().await?;
            tairlock::set_default(client.clone())?;
            let shelf = Arc::new(Shelf::default());
            let shop = Arc::new(Shop::new(Warehouse::Local(Arc::clone(&shelf)), sku));
            return Ok(Self::Embedded { client, store, shelf, shop });
        };
        // The processes of buyers have clients of their own. This one fills the warehouse.
        let (client, connection) = (Client::connect(url).await?, connect(url).await?);
        Ok(Self::Server { url: url.clone(), client, connection, sku })
    }

    /// Returns the first line of the output.
    pub(crate) fn describe(&self, args: &Args) -> String {
        let (buyers, items) = (grouped(args.buyers.into()), grouped(args.items));
        let target = match self {
            Self::Embedded { .. } => "on the in-memory store, in one process".to_owned(),
            Self::Server { .. } => format!("on a server, in {} processes", args.shares().len()),
        };
        format!("{buyers} buyers, {items} items, {target}")
    }

    /// Sets the stock to `items`.
    pub(crate) async fn stock_up(&self, strategy: &dyn Strategy, items: u64) -> anyhow::Result<()> {
        if strategy.is_versioned() {
            self.versioned().create(&items).await?;
            return Ok(());
        }
        self.warehouse().write(items).await
    }

    /// Deletes the stock, and returns how many items were left.
    pub(crate) async fn clear(&self, strategy: &dyn Strategy) -> anyhow::Result<u64> {
        if strategy.is_versioned() {
            let stock = self.versioned();
            let left = stock.update_option(|stock| anyhow::Ok(stock.take())).await?;
            return left.context("the stock is gone");
        }
        let warehouse = self.warehouse();
        let left = warehouse.read().await?;
        warehouse.clear().await?;
        Ok(left)
    }

    /// Returns the commands that were executed so far; `None` if the server does not reveal them.
    pub(crate) async fn counts(&self) -> Option<Counts> {
        match self {
            Self::Embedded { store, shelf, .. } => Some(Counts::from([
                ("read", shelf.reads.load(Ordering::Relaxed)),
                ("write", shelf.writes.load(Ordering::Relaxed)),
                ("operation", store.with_store(|store| store.applied())),
            ])),
            Self::Server { connection, .. } => {
                let mut info = redis::cmd("INFO");
                info.arg("commandstats");
                let text: String = info.query_async(&mut connection.clone()).await.ok()?;
                Some(Counts::of_server(&text))
            }
        }
    }

    /// Returns the lines under the table.
    pub(crate) fn describe_counts(&self, rows: &[Row]) -> String {
        let source = match self {
            Self::Embedded { .. } => {
                "the stock's reads and writes, and operations on locks and versions"
            }
            Self::Server { .. } => {
                "as the server counts them (INFO commandstats), those of scripts included"
            }
        };
        let mut lines = vec![format!("commands: {source}")];
        for row in rows {
            if let Some(commands) = &row.commands {
                lines.push(format!("  {}: {}", row.name, commands.per_sale(row.sold())));
            }
        }
        lines.join("\n")
    }

    /// Returns whether the lock of the sale is free.
    pub(crate) async fn lock_is_free(&self) -> anyhow::Result<bool> {
        match self {
            Self::Embedded { store, shop, .. } => {
                // The first client is closed by now.
                let client = Client::builder().in_memory_with(Arc::clone(store)).build().await?;
                Ok(client.inspect(format!("sale:{}", shop.sku)).await?.is_none())
            }
            Self::Server { connection, sku, .. } => {
                let is_held: bool = connection.clone().exists(format!("sale:{sku}")).await?;
                Ok(!is_held)
            }
        }
    }

    /// Releases the locks of this process, and returns whether every release was acknowledged.
    pub(crate) async fn close(&self) -> bool {
        match self {
            Self::Embedded { client, .. } | Self::Server { client, .. } => client.close().await,
        }
    }

    fn warehouse(&self) -> Warehouse {
        match self {
            Self::Embedded { shop, .. } => shop.warehouse.clone(),
            Self::Server { connection, sku, .. } => Warehouse::on_server(connection.clone(), sku),
        }
    }

    fn versioned(&self) -> Versioned<u64> {
        match self {
            Self::Embedded { client, shop, .. } => optimistic_retry::stock(client, &shop.sku),
            Self::Server { client, sku, .. } => optimistic_retry::stock(client, sku),
        }
    }
}

/// Opens a connection to the server at `url`.
pub(crate) async fn connect(url: &str) -> anyhow::Result<MultiplexedConnection> {
    Ok(redis::Client::open(url)?.get_multiplexed_async_connection().await?)
}
