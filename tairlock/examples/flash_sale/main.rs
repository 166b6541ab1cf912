//! A flash sale: many buyers take from one stock, without protection, under a lock, and by versions.
//!
//! ```text
//! cargo run --example flash_sale                                  # no server needed
//! cargo run --example flash_sale -- --url redis://127.0.0.1/      # four processes
//! cargo run --example flash_sale -- --plot sale.svg               # and a chart
//! ```
//!
//! The items are sold once with each strategy of `strategies/`; begin reading there.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "an example prints what it does")]

mod args;
mod buyers;
mod chart;
mod clients;
mod count;
mod process;
mod progress;
mod report;
mod shop;
mod stop;
mod strategies;
mod target;
mod warehouse;

use std::{process::ExitCode, sync::Arc, time::Instant};

use clap::Parser as _;

use crate::{
    args::Args,
    buyers::SaleResult,
    clients::Clients,
    progress::{Bar, Progress},
    report::Row,
    stop::Stop,
    strategies::Strategy,
    target::Target,
};

/// Exit code: an update was lost by a strategy that promises none is, or the sale failed.
const FAILED: u8 = 1;
/// Exit code: the server cannot be used, as for any other wrong argument.
const BAD_USAGE: u8 = 2;
/// Exit code after Ctrl-C, as a shell reports it.
const INTERRUPTED: u8 = 130;

#[tokio::main]
async fn main() -> ExitCode {
    let args = Args::parse();
    let stop = Stop::on_signals();
    if args.buyer_process {
        return process::buy_for_parent(stop).await;
    }
    let target = match Target::open(&args).await {
        Ok(target) => target,
        Err(error) => return failed(&error, BAD_USAGE),
    };
    match hold_sales(&args, &target, &stop).await {
        Ok(code) => code,
        Err(error) => failed(&error, FAILED),
    }
}

fn failed(error: &anyhow::Error, code: u8) -> ExitCode {
    eprintln!("flash_sale: {error:#}");
    code.into()
}

async fn hold_sales(args: &Args, target: &Target, stop: &Stop) -> anyhow::Result<ExitCode> {
    println!("{}\n", target.describe(args));
    let mut rows = Vec::new();
    for &strategy in strategies::ALL {
        target.stock_up(strategy, args.items).await?;
        let sold = hold_sale(strategy, args, target, stop).await;
        let left = target.clear(strategy).await;
        match sold? {
            Sold::Out(mut row) => {
                row.left = left?;
                rows.push(row);
            }
            Sold::Interrupted { held, answered } => {
                let free = target.lock_is_free().await;
                println!("{}", report::interruption(strategy.name(), held, answered, free?));
                return Ok(INTERRUPTED.into());
            }
        }
    }
    target.close().await;

    println!("\n{}", report::table(&rows, args.items));
    println!("{}", target.describe_counts(&rows));
    let drawn = args.plot.as_deref().map(|file| chart::draw(file, &rows, args));
    println!("\n{}", report::last_line(&rows, args.items));
    drawn.transpose()?;
    let safe = rows.iter().filter(|row| row.safe).all(|row| row.lost(args.items) == 0);
    Ok(if safe { ExitCode::SUCCESS } else { FAILED.into() })
}

/// The result of the sale with one strategy.
enum Sold {
    Out(Row),
    Interrupted { held: u64, answered: bool },
}

async fn hold_sale(
    strategy: &'static dyn Strategy,
    args: &Args,
    target: &Target,
    stop: &Stop,
) -> anyhow::Result<Sold> {
    let progress = Arc::new(Progress::new(args.items));
    let clients = match Clients::connect(strategy, args, target).await {
        // A Ctrl-C at a terminal reaches every process of this program.
        Err(_) if stop.is_requested() => return Ok(Sold::Interrupted { held: 0, answered: true }),
        clients => clients?,
    };
    let before = target.counts().await;
    let bar = Bar::begin(strategy.name(), &progress);
    let began = Instant::now();
    let result = clients.run(&progress, stop).await;
    let took = began.elapsed();
    bar.end(matches!(result, Ok(SaleResult::SoldOut(_))).then_some(took)).await;
    Ok(match result? {
        SaleResult::Stopped { held, answered } => Sold::Interrupted { held, answered },
        SaleResult::SoldOut(micros) => {
            let commands = before.zip(target.counts().await).map(|(a, b)| b.since(&a));
            Sold::Out(Row::new(strategy, micros, took, commands))
        }
    })
}
