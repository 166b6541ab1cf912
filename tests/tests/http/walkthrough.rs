//! Runs every command in the README of the wallet, and compares its output.

use std::{net::SocketAddr, process::Command};

use crate::wallet::instance::Instance;

struct Step {
    command: String,
    output: String,
}

/// Parses the console blocks: each command with the lines after it.
fn steps(readme: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for block in readme.split("```console\n").skip(1) {
        let (block, _) = block.split_once("```").expect("the end of a block");
        for line in block.lines() {
            match line.strip_prefix("$ ") {
                Some(command) => {
                    steps.push(Step { command: command.to_owned(), output: String::new() });
                }
                None => {
                    let step = steps.last_mut().expect("a command before its output");
                    step.output.push_str(line);
                    step.output.push('\n');
                }
            }
        }
    }
    steps
}

fn run(step: &Step, addr: SocketAddr) -> String {
    let command = step.command.replace("127.0.0.1:3001", &addr.to_string());
    // Debian's minimal images have no curl; `tests/install` installs it.
    let output = Command::new("sh").args(["-c", &command]).output().expect("a shell");
    assert!(output.status.success(), "{command}\n{output:?}");
    String::from_utf8(output.stdout).expect("text").replace('\r', "")
}

#[test]
fn wallet_prints_what_its_readme_shows() {
    let steps = steps(include_str!("../../../examples/wallet/README.md"));
    assert!(steps.len() >= 5, "{} steps", steps.len());
    // One shell gets all commands, because the first defines a function.
    let (command, output) = steps.into_iter().map(|it| (it.command + "\n", it.output)).unzip();
    let all = Step { command, output };
    let wallet = Instance::start(&[]);
    assert_eq!(run(&all, wallet.addr), all.output);
    wallet.stop_without_alert();
}
