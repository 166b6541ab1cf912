//! PEM as people save it, converted to the strict form that rustls reads.
//!
//! rustls skips a section whose first line has a byte order mark or indentation. The errors of both
//! parsers quote their input, which may be a private key, so every error here is a constant.

use pem::Pem;

/// The cause and the remedy, as the rest of a sentence that begins with the name of the input.
pub(super) type Flaw = &'static str;

pub(super) const DAMAGED: Flaw =
    "is damaged or incomplete; copy it again, from `-----BEGIN` to the end of the `-----END` line";
const ENCRYPTED: Flaw = "is encrypted; decrypt it with `openssl pkey -in FILE -out NEW_FILE`";
const TRUSTED: Flaw = "has a `TRUSTED CERTIFICATE`; copy each one that you trust to its own file, \
                       and run `openssl x509 -in FILE -out NEW_FILE`";

fn sections(input: &[u8]) -> Result<Vec<Pem>, Flaw> {
    let text = String::from_utf8_lossy(input);
    // The parser would take an empty line for the end of headers, and read what is commented out.
    let lines = text.lines().map(|line| line.trim_start_matches('\u{feff}').trim());
    let text: String =
        lines.filter(|line| line.starts_with("-----") || !line.contains("-----")).collect();
    let begun = text.matches("-----BEGIN ").count();
    match pem::parse_many(&text) {
        _ if begun == 0 => Err(
            "is not PEM; save it as UTF-8 with a `-----BEGIN` line; convert DER or PKCS #12 with `openssl`",
        ),
        // The parser skips a last section without an end, as in a file that is still being written.
        Ok(sections) if sections.len() == begun => Ok(sections),
        _ if text.contains("Proc-Type:") => Err(ENCRYPTED),
        _ if text.contains("\\n") => {
            Err("has lost its line breaks; write a real line break in place of each `\\n`")
        }
        _ => Err(DAMAGED),
    }
}

/// Returns the first private key of `input`.
pub(super) fn private_key(input: &[u8]) -> Result<Vec<u8>, Flaw> {
    let sections = sections(input)?;
    let labels = ["PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY"];
    match sections.iter().find(|section| labels.contains(&section.tag())) {
        Some(key) => Ok(pem::encode(key).into_bytes()),
        None if sections.iter().any(|it| it.tag() == "ENCRYPTED PRIVATE KEY") => Err(ENCRYPTED),
        None => Err("has no private key; pass the one with `-----BEGIN PRIVATE KEY-----`"),
    }
}

/// Returns the certificates of `input`.
pub(super) fn certificates(input: &[u8]) -> Result<Vec<u8>, Flaw> {
    let mut certificates = Vec::new();
    for section in sections(input)? {
        match section.tag() {
            "CERTIFICATE" | "X509 CERTIFICATE" => {
                certificates.push(Pem::new("CERTIFICATE", section.into_contents()));
            }
            // OpenSSL's form ends with trust settings, which may distrust the certificate.
            "TRUSTED CERTIFICATE" => return Err(TRUSTED),
            _ => {}
        }
    }
    if certificates.is_empty() {
        return Err("has no certificate; pass the one with `-----BEGIN CERTIFICATE-----`");
    }
    Ok(pem::encode_many(&certificates).into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn authority_that_is_commented_out_stays_untrusted() {
        let [old, new] = [1, 2].map(|byte| pem::encode(&Pem::new("CERTIFICATE", [byte])));
        for mark in ["# ", ";", "// ", "DISABLED "] {
            for comment in [old.replace('\n', &format!("\n{mark}")), old.clone()] {
                let input = format!("{mark}{comment}\n{new}");
                assert_eq!(certificates(input.as_bytes()), Ok(new.clone().into_bytes()), "{input}");
            }
        }
    }
}
