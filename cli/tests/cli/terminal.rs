//! The differences in a terminal: colours, a live display, and Ctrl-C.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    process::{Child, ChildStdin, ChildStdout, Command, Stdio},
    time::Duration,
};

use tairlock_tests::{Proxy, proxy::Fault, server::Server};

use crate::fixtures::{Cli, TAIRLOCK, server};

/// Returns the command that runs this line of a shell in a pseudo-terminal.
fn in_terminal(line: &str) -> Command {
    // Programs in the background ignore Ctrl-C, and a shell cannot trap a signal that its parent ignores.
    let mut command = Command::new("env");
    command.args(["--default-signal", "script"]);
    command.args(["--quiet", "--return", "--command", line, "/dev/null"]).env("TERM", "xterm");
    // `script` runs the line in the user's shell. Ctrl-C ends dash, even if its command handles the signal.
    command.env("SHELL", "/bin/bash").env_remove("NO_COLOR").env_remove("CLICOLOR");
    command
}

#[test]
fn colours_need_a_terminal_and_respect_no_color() {
    let server = Server::redis7().start().expect("a server");
    let cli = Cli::new(&server.url());
    let line = format!("{TAIRLOCK} doctor");
    let has_colours = |output: &str| output.contains("\u{1b}[1m");
    let shown = cli.output_of(&mut in_terminal(&line));
    assert!(has_colours(&shown.stdout), "{shown:?}");
    let plain = cli.output_of(in_terminal(&line).env("NO_COLOR", "1"));
    assert!(plain.stdout.contains("persistence") && !has_colours(&plain.stdout), "{plain:?}");
    let piped = cli.output_of(Command::new(TAIRLOCK).arg("doctor").env_remove("CLICOLOR_FORCE"));
    assert!(!has_colours(&piped.stdout), "{piped:?}");
}

#[test]
fn skipped_job_and_missing_prefix_are_mentioned_to_a_person_only() {
    let (_server, cli) = server();
    assert_eq!(
        cli.output(&["run", "job", "--once", "--keep=1d", "--on-error=retry", "true"]).code,
        Some(0)
    );
    for (line, hint) in [
        ("run job --once --keep=1d --on-error=retry true", "has already succeeded"),
        ("inspect other", "--prefix"),
    ] {
        let shown = cli.output_of(&mut in_terminal(&format!("{TAIRLOCK} --timeout 30 {line}")));
        assert!(shown.stdout.contains(hint), "{shown:?}");
        assert_eq!(cli.output(&line.split(' ').collect::<Vec<_>>()).stderr, "");
    }
}

#[test]
fn long_listing_shows_its_count() {
    let server = Server::redis7().start().expect("a server");
    let run = ["run", "job", "--", "sh", "-c", "echo ready; exec sleep 600"];
    let holder = Cli::new(&server.url()).start(&run);
    assert_eq!(holder.line(), "ready");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    proxy.always("SCAN", Fault::Delay(Duration::from_millis(1_100)));
    let line = format!("{TAIRLOCK} --timeout 30 ls");
    let shown = Cli::new(&proxy.url()).output_of(&mut in_terminal(&line));
    assert!(shown.stdout.contains("1 keys so far") && !shown.stdout.contains("0/0"), "{shown:?}");
}

#[test]
fn watch_redraws_its_lines_in_a_terminal() {
    let server = Server::redis7().start().expect("a server");
    let cli = Cli::new(&server.url());
    let run = ["run", "job", "--", "sh", "-c", "echo ready; exec sleep 600"];
    let holder = cli.start(&run);
    assert_eq!(holder.line(), "ready");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let url = proxy.url();
    let mut terminal =
        Terminal::start(&format!("{TAIRLOCK} --url {url} watch job --until-free --interval 20ms"));
    while !terminal.wait_for("").starts_with("job ") {}
    proxy.answer("", b"-LOADING wait\r\n");
    while !terminal.wait_for("").starts_with("unknown: ") {}
    proxy.heal();
    holder.terminate();
    let rest: String = terminal.lines().collect();
    let (_, last) = rest.rsplit_once("\u{1b}[J").expect("the display is drawn again");
    assert!(last.contains("free"), "{rest:?}");
}

/// A pseudo-terminal: its keyboard, and the lines on its screen.
struct Terminal {
    process: Child,
    keys: ChildStdin,
    screen: BufReader<ChildStdout>,
}

impl Terminal {
    /// Runs this line of a shell.
    fn start(line: &str) -> Self {
        let mut command = in_terminal(line);
        let mut process =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("script");
        let keys = process.stdin.take().expect("the keyboard");
        let screen = BufReader::new(process.stdout.take().expect("the screen"));
        Self { process, keys, screen }
    }

    fn lines(&mut self) -> impl Iterator<Item = String> {
        (&mut self.screen).lines().map(|line| line.expect("text"))
    }

    fn press(&mut self, keys: &str) {
        self.keys.write_all(keys.as_bytes()).expect("a key");
    }

    /// Returns the next line that ends with `end`.
    fn wait_for(&mut self, end: &str) -> String {
        let mut lines = self.lines().map(|line| line.trim_end().to_owned());
        lines
            .find(|line| line.ends_with(end))
            .unwrap_or_else(|| panic!("no line ends with {end:?}"))
    }
}

/// The keys Ctrl-C and Ctrl-Z.
const INTERRUPT: &str = "\u{3}";
const SUSPEND: &str = "\u{1a}";

#[test]
fn interrupt_key_reaches_the_command_once() {
    let server = Server::redis7().start().expect("a server");
    // The second signal shows whether `run` has passed the first one on.
    let script = "trap \"echo interrupted\" INT; trap \"echo the end; exit 5\" USR1; \
                  echo ready; while :; do sleep 0.05; done";
    let url = server.url();
    let line = format!("{TAIRLOCK} --url {url} run job -- sh -c '{script}'; echo code $?");
    let mut terminal = Terminal::start(&line);
    terminal.wait_for("ready");
    terminal.press(INTERRUPT);
    terminal.wait_for("interrupted");
    let record = &Cli::new(&url).output(&["inspect", "job", "--json"]).json()[0];
    let label = record["holder"].as_str().and_then(|label| label.rsplit_once(':'));
    let run = label.expect("host:pid").1;
    assert!(Command::new("kill").args(["-USR1", run]).status().expect("kill").success());
    let rest: Vec<_> = terminal.lines().take(2).collect();
    assert_eq!(rest, ["the end", "code 5"]);
    assert!(terminal.process.wait().expect("its end").success());
}

#[test]
fn interrupt_key_stops_a_loop_around_run() {
    let server = Server::redis7().start().expect("a server");
    let run = format!("{TAIRLOCK} --url {} run job", server.url());
    let script = "[ $0 = 2 ] && echo second || { echo ready; exec sleep 600; }";
    let mut terminal =
        Terminal::start(&format!("for step in 1 2; do {run} -- sh -c '{script}' $step; done"));
    terminal.wait_for("ready");
    terminal.press(INTERRUPT);
    let rest: String = terminal.lines().collect();
    assert!(!rest.contains("second"), "{rest}");
    assert_eq!(terminal.process.wait().expect("its end").code(), Some(130));
    let record = &Cli::new(&server.url()).output(&["inspect", "job", "--json"]).json()[0];
    assert_eq!(record["held"], false);
}

#[test]
fn suspended_job_continues_in_the_foreground() {
    let server = Server::redis7().start().expect("a server");
    let mut terminal = Terminal::start("bash --norc -i");
    let script = "trap \"echo the end; exit 5\" INT; while :; do echo running; sleep 0.05; done";
    terminal.press(&format!("{TAIRLOCK} --url {} run job -- sh -c '{script}'\n", server.url()));
    terminal.wait_for("running");
    terminal.press(SUSPEND);
    while !terminal.wait_for("").contains("Stopped") {}
    terminal.press("fg\n");
    while terminal.wait_for("") != "running" {}
    terminal.press(INTERRUPT);
    terminal.wait_for("the end");
    terminal.press("echo code $?\n");
    terminal.wait_for("code 5");
    terminal.press("exit\n");
    assert!(terminal.process.wait().expect("its end").success());
}

#[test]
fn forced_release_asks_in_a_terminal() {
    let server = Server::redis7().start().expect("a server");
    let cli = Cli::new(&server.url());
    let run = ["run", "job", "--", "sh", "-c", "echo ready; exec sleep 600"];
    let holder = cli.start(&run);
    assert_eq!(holder.line(), "ready");
    assert_eq!(cli.output(&["release", "--force", "job"]).code, Some(125), "nobody can answer");
    for (answer, is_held) in [("n", true), ("y", false)] {
        let line = format!("{TAIRLOCK} --url {} release --force job; echo done", server.url());
        let mut terminal = Terminal::start(&line);
        terminal.press(&format!("{answer}\n"));
        terminal.wait_for("done");
        assert!(terminal.process.wait().expect("its end").success());
        assert_eq!(cli.output(&["inspect", "job", "--json"]).json()[0]["held"], is_held);
    }
}

/// The question named one holder, and the answer ended the job of the next.
#[test]
fn forced_release_ends_only_the_holder_in_its_question() {
    let (server, cli) = server();
    let first = cli.hold(&["job", "--label", "first"]);
    let next = cli.queue(&["job", "--label", "next"]);
    let mut terminal =
        Terminal::start(&format!("{TAIRLOCK} --url {} release --force job", server.url()));
    // The question ends no line.
    let mut question = Vec::new();
    terminal.screen.read_until(b'?', &mut question).expect("a question");
    assert!(String::from_utf8_lossy(&question).contains("from first,"));
    first.terminate();
    assert_eq!(next.line(), "ready");
    terminal.press("y\n");
    terminal.wait_for("job: nothing was released: it is no longer held by first");
    assert!(terminal.process.wait().expect("its end").success());
    assert_eq!(cli.output(&["inspect", "job", "--json"]).json()[0]["holder"], "next");
}

/// A row that wrapped left a stale line behind at each redraw.
#[test]
fn watch_goes_up_as_many_rows_as_it_has_drawn() {
    let (server, cli) = server();
    let holder = cli.hold(&["job"]);
    let watch = format!("{TAIRLOCK} --url {} watch job --until-free --interval 20ms", server.url());
    let mut terminal = Terminal::start(&format!("stty cols 30 rows 24; {watch}"));
    let frame: Vec<_> = terminal.lines().take_while(|row| !row.contains("\u{1b}[A\r")).collect();
    assert!(frame.len() > 2, "{frame:?}");
    let next = terminal.lines().find(|row| row.contains("\u{1b}[A\r")).expect("a redraw");
    assert_eq!(next.matches("\u{1b}[A").count(), frame.len(), "{frame:?}");
    holder.terminate();
    terminal.lines().for_each(drop);
    assert!(terminal.process.wait().expect("its end").success());
}

/// The cursor cannot return to a row that has left the screen.
#[test]
fn watch_cuts_what_the_terminal_has_no_room_for() {
    let (_server, cli) = server();
    let watch = format!("{TAIRLOCK} --timeout 30 watch job --until-free 2> /dev/null");
    let shown = cli.output_of(&mut in_terminal(&format!("stty cols 10 rows 4; {watch}"))).stdout;
    assert_eq!(shown.lines().position(|row| row == "…"), Some(2), "{shown:?}");
}

/// Between two questions, a renewal would restore the key on the first server.
#[test]
fn forced_release_on_a_quorum_asks_once() {
    let servers = [(); 3].map(|()| Server::redis7().start().expect("a server"));
    let mut line = format!("{TAIRLOCK} --quorum");
    for server in &servers {
        redis::cmd("SET").arg("job").arg("other").exec(&mut server.cli()).expect("SET");
        line += &format!(" --url {}", server.url());
    }
    let mut terminal = Terminal::start(&format!("{line} release --force job; echo done"));
    terminal.press("y\nn\nn\n");
    terminal.wait_for("done");
    assert!(terminal.process.wait().expect("its end").success());
    for server in &servers {
        let exists = redis::cmd("EXISTS").arg("job").query::<bool>(&mut server.cli());
        assert!(!exists.expect("EXISTS"), "{}", server.url());
    }
}
