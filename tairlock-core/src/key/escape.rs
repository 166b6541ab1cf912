//! [`Escaped`]: foreign bytes as text that a terminal shows as it is, and the way back.

use std::fmt::{self, Write as _};

/// Displays bytes with an escape for whatever a reader cannot see: `\n`, `\u{202e}`, and `\xff` for a byte that is no
/// UTF-8. Text that needs no escape stays as it is. In other text a backslash is doubled, so [`unescape`] can undo it.
#[derive(Clone, Copy, Debug)]
pub struct Escaped<'a>(pub &'a [u8]);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Most keys are plain, and spans show every key.
        if let Ok(text) = str::from_utf8(self.0)
            && !(text.starts_with(' ') || text.ends_with(' ') || text.contains(is_invisible))
        {
            return f.write_str(text);
        }
        let mut at = 0;
        for chunk in self.0.utf8_chunks() {
            for letter in chunk.valid().chars() {
                match letter {
                    ' ' if at == 0 || at + 1 == self.0.len() => f.write_str("\\u{20}")?,
                    _ if letter == '\\' || is_invisible(letter) => {
                        write!(f, "{}", letter.escape_default())?;
                    }
                    _ => f.write_char(letter)?,
                }
                at += letter.len_utf8();
            }
            for byte in chunk.invalid() {
                write!(f, "\\x{byte:02x}")?;
                at += 1;
            }
        }
        Ok(())
    }
}

/// Returns whether a terminal obeys `letter`, shows nothing for it, or shows it like a space.
#[must_use]
pub const fn is_invisible(letter: char) -> bool {
    if letter.is_ascii() {
        return letter.is_ascii_control();
    }
    // The ranges behind the control characters are Unicode's `Default_Ignorable_Code_Point`.
    letter.is_whitespace()
        || matches!(letter,
            '\u{80}'..='\u{9f}' | '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}'..='\u{1160}'
            | '\u{17b4}'..='\u{17b5}' | '\u{180b}'..='\u{180f}' | '\u{200b}'..='\u{200f}'
            | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{3164}'
            | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{ffa0}' | '\u{fff0}'..='\u{fff8}'
            | '\u{1bca0}'..='\u{1bca3}' | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}')
}

/// Returns the bytes that `text` stands for, as [`Escaped`] or `redis-cli` wrote it; `None` if an escape is invalid.
#[must_use]
pub fn unescape(mut text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some((plain, escape)) = text.split_once('\\') {
        bytes.extend(plain.as_bytes());
        let kind;
        (kind, text) = escape.split_at_checked(1)?;
        match kind {
            "n" => bytes.push(b'\n'),
            "r" => bytes.push(b'\r'),
            "t" => bytes.push(b'\t'),
            "\\" | "'" | "\"" => bytes.extend(kind.as_bytes()),
            "x" => {
                let digits;
                (digits, text) = text.split_at_checked(2)?;
                bytes.push(u8::from_str_radix(digits, 16).ok()?);
            }
            "u" => {
                let digits;
                (digits, text) = text.strip_prefix('{')?.split_once('}')?;
                let letter = char::from_u32(u32::from_str_radix(digits, 16).ok()?)?;
                bytes.extend(letter.encode_utf8(&mut [0; 4]).as_bytes());
            }
            _ => return None,
        }
    }
    bytes.extend(text.as_bytes());
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_what_cannot_be_seen_is_escaped() {
        for (bytes, shown) in [
            ("dir\\new é 注文 किताब".as_bytes(), "dir\\new é 注文 किताब"),
            (b"dir\\new\x1b\xff\n", r"dir\\new\u{1b}\xff\n"),
            ("a\u{202e}\u{200b}\u{2028}\u{a0}".as_bytes(), r"a\u{202e}\u{200b}\u{2028}\u{a0}"),
            (b" a b ", r"\u{20}a b\u{20}"),
        ] {
            assert_eq!(Escaped(bytes).to_string(), shown);
        }
        for invalid in ["\\", "\\d", "\\é", "\\xf", "\\u{d800}", "\\u{1"] {
            assert_eq!(unescape(invalid), None, "{invalid}");
        }
    }

    proptest! {
        #[test]
        fn escaped_bytes_are_restored(text: String, tail: Vec<u8>) {
            let bytes = [text.as_bytes(), b"\\", &tail].concat();
            let shown = Escaped(&bytes).to_string();
            prop_assert!(!shown.contains(is_invisible));
            prop_assert!(shown.as_bytes() == bytes || unescape(&shown) == Some(bytes));
        }
    }
}
