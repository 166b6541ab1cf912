//! The output: records as text or as JSON, tables, and messages without passwords.

mod chains;
mod errors;
mod lock;
mod once;
mod progress;
mod table;
mod text;

use std::{
    env,
    io::{self, IsTerminal as _, Write},
    sync::atomic::{AtomicBool, Ordering},
};

use serde::Serialize;

pub(crate) use chains::chains;
pub(crate) use errors::{OPT_OUT, in_flags, is_wrong_type, with_flags};
pub(crate) use lock::{LockRecord, names};
pub(crate) use once::{OnceState, OnceSummary};
pub(crate) use progress::Progress;
pub(crate) use table::Table;
pub(crate) use text::Content;
pub(crate) use text::{duration, key_field, millis, shown};

/// Whether a write has found that the reader of the standard output is gone.
static IS_CLOSED: AtomicBool = AtomicBool::new(false);

/// Returns whether a person reads the messages. Under cron, every line would be sent as a mail.
pub(crate) fn is_interactive() -> bool {
    io::stderr().is_terminal()
}

/// Prints `text`, without colours unless a terminal reads them.
pub(crate) fn print(text: &str) -> io::Result<()> {
    write(anstream::stdout().lock(), text.as_bytes())
}

/// Prints exactly these bytes.
pub(crate) fn print_raw(bytes: &[u8]) -> io::Result<()> {
    write(io::stdout().lock(), bytes)
}

/// Writes to the standard output. A closed pipe is no error: its reader, such as `head`, has seen enough, but
/// `forget a b c` must still remove all three records, and `doctor` must still exit with its verdict.
fn write(mut output: impl Write, bytes: &[u8]) -> io::Result<()> {
    match output.write_all(bytes).and_then(|()| output.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
            IS_CLOSED.store(true, Ordering::Relaxed);
            Ok(())
        }
        written => written,
    }
}

/// Returns whether something was printed after the reader of the standard output had gone.
pub(crate) fn is_closed() -> bool {
    IS_CLOSED.load(Ordering::Relaxed)
}

/// Prints `record` as one line of JSON.
pub(crate) fn print_json(record: &impl Serialize) -> anyhow::Result<()> {
    Ok(print(&text::json_line(record)?)?)
}

/// Prints `record` as one line of JSON to the standard error.
pub(crate) fn eprint_json(record: &impl Serialize) -> anyhow::Result<()> {
    eprint(&text::json_line(record)?);
    Ok(())
}

/// Prints a message to the standard error, as one line.
pub(crate) fn report(message: &str) {
    eprint(&format!("tairlock: {}\n", text::visible(&without_passwords(message))));
}

/// Prints an error to the standard error, as a message or as JSON.
pub(crate) fn report_error(text: &str, json: bool) {
    if json {
        _ = eprint_json(&serde_json::json!({ "error": without_passwords(text) }));
    } else {
        report(text);
    }
}

/// Prints a usage error, which has several lines.
pub(crate) fn report_usage(usage: &str) {
    let arguments = env::args_os().map(|argument| argument.to_string_lossy().into_owned());
    let usage = arguments
        .filter(|argument| argument.contains('\n') && argument.trim() != "")
        .fold(without_passwords(usage), |usage, it| usage.replace(&it, &text::visible(&it)));
    usage.split_terminator('\n').for_each(|line| eprint(&(text::visible(line) + "\n")));
}

/// Prints `text` to the standard error, in one write.
pub(crate) fn eprint(text: &str) {
    // The standard error may be closed.
    _ = io::stderr().write_all(text.as_bytes());
}

/// Returns `text` without the user, the password and the options of each URL that this process was given.
///
/// A message may repeat any argument or variable. Only those are replaced, so a remedy can show the form of a URL.
pub(crate) fn without_passwords(text: &str) -> String {
    let variables =
        env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"TAIRLOCK_"));
    let given = env::args_os().chain(variables.map(|(_, value)| value));
    given.fold(text.to_owned(), |text, given| without_secrets_of(&given.to_string_lossy(), &text))
}

fn without_secrets_of(given: &str, text: &str) -> String {
    let Some((_, rest)) = given.split_once(":/") else { return text.to_owned() };
    let slashes = &rest[..rest.len() - rest.trim_start_matches('/').len()];
    let shown = match (rest.rfind('@'), rest.find(['?', '#'])) {
        (None, None) => return text.to_owned(),
        (Some(at), None) => format!("{slashes}***{}", &rest[at..]),
        (None, Some(options)) => format!("{}***", &rest[..=options]),
        (Some(at), Some(options)) if at < options => {
            format!("{slashes}***{}***", &rest[at..=options])
        }
        // Either of the two may be part of a password.
        (Some(_), Some(_)) => format!("{slashes}***"),
    };
    // Keys are shown with escapes.
    let escaped = text::shown(given);
    let forms = [rest, escaped.split_once(":/").map_or(rest, |(_, rest)| rest)];
    forms.iter().fold(text.to_owned(), |text, form| {
        text.replace(&format!(":/{form}"), &format!(":/{shown}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_of_given_urls_are_replaced() {
        for (given, shown) in [
            ("no url, a@b", "no url, a@b"),
            ("redis://h:1/2", "redis://h:1/2"),
            ("redis://u:p@h:1/2", "redis://***@h:1/2"),
            ("redis://:p/ '\"@@h", "redis://***@h"),
            ("redis://u:p@h?password=p", "redis://***@h?***"),
            ("redis://u:57#p@h", "redis://***"),
            ("redis://:p\\\n@h", "redis://***@h"),
            ("unix:///s?pass=p", "unix:///s?***"),
        ] {
            let text = |url| {
                format!("'{url}', {}; write `redis://[user:password@]host`", super::shown(url))
            };
            assert_eq!(without_secrets_of(given, &text(given)), text(shown));
        }
    }
}
