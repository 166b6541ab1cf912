//! The command line of the example.

use std::path::PathBuf;

use clap::{Parser, value_parser};

/// A flash sale: many buyers take from one stock, without protection, under a lock, and by versions.
#[derive(Debug, Parser)]
#[command(name = "flash_sale")]
pub(crate) struct Args {
    /// URL of the server, such as redis://127.0.0.1/; without it, the in-memory store
    #[arg(long)]
    pub(crate) url: Option<String>,

    /// Number of concurrent buyers
    #[arg(long, default_value_t = 64, value_parser = value_parser!(u32).range(1..=10_000))]
    pub(crate) buyers: u32,

    /// Number of items on sale
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u64).range(1..=1_000_000))]
    pub(crate) items: u64,

    /// Number of processes that the buyers are spread over; only with --url
    #[arg(long, default_value_t = 4, requires = "url", value_parser = value_parser!(u32).range(1..=64))]
    pub(crate) processes: u32,

    /// Draws the result into this SVG file
    #[arg(long, value_name = "FILE.svg")]
    pub(crate) plot: Option<PathBuf>,

    /// Run as a process of buyers, with the job on standard input
    #[arg(long, hide = true)]
    pub(crate) buyer_process: bool,
}

impl Args {
    /// Returns the number of buyers of each process. No two differ by more than one.
    pub(crate) fn shares(&self) -> Vec<u32> {
        let processes = self.processes.min(self.buyers);
        (0..processes).map(|n| (self.buyers + n) / processes).collect()
    }
}
