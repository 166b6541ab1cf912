//! The content of a multipart body, without the boundary that its client has chosen at random.

/// Returns the texts between the delimiters, each behind its length. `None` if `body` is no multipart body of this type.
///
/// The lengths keep two bodies apart whose parts differ only in where one ends and the next begins.
pub(super) fn without_boundary(content_type: &[u8], body: &[u8]) -> Option<Vec<u8>> {
    let boundary = boundary(str::from_utf8(content_type).ok()?)?.as_bytes();
    let mut content = Vec::with_capacity(body.len());
    let mut add = |text: &[u8]| {
        content.extend_from_slice(&(text.len() as u64).to_be_bytes());
        content.extend_from_slice(text);
    };
    let (mut text_start, mut line_start) = (0, 0);
    for line in body.split_inclusive(|&byte| byte == b'\n') {
        let rest = line.strip_prefix(b"--").and_then(|line| line.strip_prefix(boundary));
        // RFC 2046: a delimiter is a whole line. Anywhere else, the boundary's characters are content.
        if rest.is_some_and(|rest| matches!(rest.trim_ascii_end(), b"" | b"--"))
            && (line_start == 0 || body[..line_start].ends_with(b"\r\n"))
        {
            add(&body[text_start..line_start]);
            text_start = line_start + 2 + boundary.len();
        }
        line_start += line.len();
    }
    add(&body[text_start..]);
    (text_start > 0).then_some(content)
}

fn boundary(content_type: &str) -> Option<&str> {
    let mut parts = content_type.split(';').map(str::trim);
    let (kind, _) = parts.next()?.split_once('/')?;
    let mut parameters = parts.filter_map(|parameter| parameter.split_once('='));
    let (_, value) = parameters.find(|(name, _)| name.eq_ignore_ascii_case("boundary"))?;
    Some(value.trim_matches('"'))
        .filter(|value| kind.eq_ignore_ascii_case("multipart") && !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the content of `body`, in which `@` stands for the boundary.
    fn content(boundary: &str, body: &str) -> Vec<u8> {
        let content_type = format!("Multipart/Form-Data; charset=utf-8; Boundary=\"{boundary}\"");
        let body = body.replace('@', boundary);
        without_boundary(content_type.as_bytes(), body.as_bytes()).expect("a multipart body")
    }

    #[test]
    fn only_delimiters_are_left_out() {
        let two_parts = "--@\r\n\r\na\r\n--@ \r\n\r\nb\r\n--@--\r\n";
        assert_eq!(content("x", two_parts), content("--long one", two_parts));
        assert_ne!(content("x", two_parts), content("x", &two_parts.replace('b', "c")));
        assert_ne!(content("x", two_parts), content("x", &two_parts.replace("--@ ", " ")));
        for text in ["@", "a--@", "--@a", "a\n--@"] {
            let body = format!("--@\r\n\r\n{text}\r\n--@--");
            assert_ne!(content("x", &body), content("y", &body), "{text}");
        }
    }

    #[test]
    fn other_bodies_have_no_boundary() {
        for content_type in [
            &b"text/plain; boundary=x"[..],
            b"multipart/mixed",
            b"multipart/mixed; boundary=",
            b"multipart/mixed; boundary=y",
            b"multipart/\xff; boundary=x",
        ] {
            assert_eq!(without_boundary(content_type, b"--x\r\n\r\n--\r\n--x--"), None);
        }
    }
}
