//! The output that the guide shows is that of the program.

use std::{fs, path::Path, time::Duration};

use tairlock_sync::{After, Client};
use tairlock_tests::{HANG_TIMEOUT, server::Server};

use crate::fixtures::{Cli, TAIRLOCK};

/// Returns the commands in the guide's blocks of text, with the output that it shows.
fn documented(page: &str) -> Vec<(&str, &str)> {
    let blocks = page.split("```text\n").skip(1).filter_map(|rest| rest.split("\n```").next());
    let commands = blocks.flat_map(|block| block.split("$ ").skip(1));
    commands.filter_map(|command| command.split_once('\n')).collect()
}

/// Returns the words of each line, without numbers and IDs. Lines that differ by numbers only count once.
fn shape(output: &str, host: &str) -> Vec<String> {
    let line = |line: &str| {
        let is_id = |word: &&str| word.len() == 8 && word.bytes().all(|it| it.is_ascii_hexdigit());
        let words: Vec<_> = line.split(' ').filter(|word| !is_id(word)).collect();
        let line = words.join(" ").replace(host, "web-1:");
        let text = line.split(|next: char| next.is_ascii_digit()).filter(|part| !part.is_empty());
        let text = text.collect::<String>();
        text.split_whitespace().filter(|word| *word != ".").collect::<Vec<_>>().join(" ")
    };
    let mut lines: Vec<_> = output.lines().map(line).filter(|line| !line.is_empty()).collect();
    lines.dedup();
    lines
}

#[test]
fn guide_shows_the_real_output() {
    let book = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs");
    let read = |name| fs::read_to_string(book.join(name)).expect("a page");
    let page = ["guide/operations.md", "reference/command-line.md"].map(read).concat();
    let server =
        Server::valkey9().config(["appendonly", "yes"]).config(["appendfsync", "everysec"]);
    let server = server.start().expect("a server");
    let cli = Cli::new(&server.url());
    let folder = Path::new(TAIRLOCK).parent().expect("a folder").display();

    let label = {
        let _unnamed = cli.hold(&["unnamed"]);
        let label = cli.output(&["inspect", "unnamed", "--json"]).json()[0]["holder"].clone();
        cli.output(&["release", "--force", "--yes", "unnamed"]);
        label
    };
    let host = label.as_str().and_then(|label| label.rsplit_once(':')).expect("host:pid").0;
    let _jobs = [
        cli.hold(&["payout:eu", "--label", "payouts"]),
        cli.hold(&["pdf", "--permits", "2", "--label", "refunds"]),
        cli.queue(&["payout:eu", "--label", "refunds"]),
        cli.queue(&["pdf", "--permits", "2", "--take", "2", "--label", "audit"]),
    ];

    let client = Client::builder()
        .url(server.url())
        .connect_timeout(HANG_TIMEOUT)
        .response_timeout(HANG_TIMEOUT)
        .build()
        .expect("a client");
    client.versioned::<u32>("seat:2").create(&1).expect("a write");

    let commands = documented(&page);
    assert!(commands.len() > 5, "{commands:?}");
    for (command, shown) in commands {
        let run = ["run", "nightly-report", "--", "sh", "-c", "echo ready; exec sleep 600"];
        let mut holder = cli.start(&run);
        assert_eq!(holder.line(), "ready");
        let hold = After::Access(Duration::from_secs(299));
        client.versioned::<u32>("seat:1").expire(hold).overwrite(&1).expect("a write");
        let line = format!("PATH={folder}:$PATH; exec 2>&1; {command}");
        let running = cli.start_program("sh", &["-c", &line]);
        let mut output = running.line();
        if command.contains("--until-free") {
            holder.terminate();
        }
        while let Some(line) = running.next_line() {
            output.extend(["\n", &line]);
        }
        assert_eq!(shape(&output, &format!("{host}:")), shape(shown, "web-1:"), "{command}");
        holder.terminate();
        // The next holder must not wait.
        _ = holder.exit_code();
    }
}
