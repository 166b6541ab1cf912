//! Runs a command against a stand-in for Tair: `stand-in SERVICE COMMAND [ARGUMENT…]`.
//!
//! The argument `{url}` is replaced by the stand-in's URL. The servers end with the command, whose exit status is passed on.

use std::{
    any::Any,
    env,
    process::{Command, ExitCode},
};

use tairlock_tests::{
    hosted::Hosted,
    tair_instance::{Architecture, TairInstance},
};

const USAGE: &str = "usage: stand-in tair|tair-splitting|tair-standard|tair-direct COMMAND \
                     [ARGUMENT…], where {url} is the server's URL";

/// Starts `service`. Returns its URL, and the owner of its processes.
fn start(service: &str) -> Option<(String, Box<dyn Any>)> {
    let architecture = match service {
        "tair" => Architecture::Proxy,
        "tair-standard" => Architecture::Standard,
        "tair-direct" => Architecture::Direct,
        "tair-splitting" => {
            let hosted = Hosted::tair_splitting();
            return Some((hosted.url(), Box::new(hosted)));
        }
        _ => return None,
    };
    let instance = TairInstance::start(architecture, 1);
    Some((instance.url(), Box::new(instance)))
}

#[expect(clippy::print_stderr, reason = "a command line tool")]
fn main() -> ExitCode {
    let words: Vec<String> = env::args().skip(1).collect();
    let started = match &words[..] {
        [service, program, arguments @ ..] => start(service).zip(Some((program, arguments))),
        _ => None,
    };
    let Some(((url, _servers), (program, arguments))) = started else {
        eprintln!("{USAGE}");
        return ExitCode::from(2);
    };
    let arguments = arguments.iter().map(|word| word.replace("{url}", &url));
    match Command::new(program).args(arguments).status() {
        Ok(status) => {
            let code = status.code().and_then(|code| u8::try_from(code).ok());
            code.map_or(ExitCode::FAILURE, ExitCode::from)
        }
        Err(error) => {
            eprintln!("cannot run {program}: {error}");
            ExitCode::FAILURE
        }
    }
}
