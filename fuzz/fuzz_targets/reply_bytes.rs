//! No bytes of a server cause a panic, and their replies do not depend on how the bytes are split into reads.
#![no_main]

use libfuzzer_sys::fuzz_target;
use tairlock_core::{dialect::Reply, driver::redis::ReplyDecoder};

/// Returns all of a reply. Its `Debug` format hides the content of strings.
fn describe(reply: &Reply) -> String {
    match reply {
        Reply::Bytes(bytes) => format!("${bytes:?}"),
        Reply::Status(text) => format!("+{text:?}"),
        Reply::Array(items) => format!("[{}]", items.iter().map(describe).collect::<String>()),
        other => format!("{other:?};"),
    }
}

/// Returns the replies, and whether an error followed them.
fn decode(input: &[u8], chunk: usize) -> (Vec<String>, bool) {
    let (mut decoder, mut replies) = (ReplyDecoder::default(), Vec::new());
    for part in input.chunks(chunk) {
        decoder.buffer()[..part.len()].copy_from_slice(part);
        decoder.advance(part.len());
        while let Some(next) = decoder.next_reply().transpose() {
            let Ok(reply) = next else { return (replies, true) };
            replies.push(describe(&reply));
        }
    }
    (replies, false)
}

fuzz_target!(|input: &[u8]| assert_eq!(decode(input, 1), decode(input, 4096)));
