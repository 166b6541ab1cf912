//! [`SecretFile`]: a file with a password, a key or certificates, which may be replaced while a client lives.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Mutex,
};

use crate::{
    ConfigError,
    driver::{lock, redis::url::padding_of},
    key::escape::Escaped,
};

/// A file that a setting names.
pub(super) struct SecretFile {
    /// The flag or the variable.
    pub(super) setting: String,
    pub(super) path: PathBuf,
}

impl SecretFile {
    /// Returns the present content.
    pub(super) fn read(&self) -> Result<Vec<u8>, ConfigError> {
        // A pipe, as in `--password-file <(vault read …)`, has its content only once.
        static PIPES: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());
        let read = || fs::read(&self.path).map_err(|error| self.unreadable(&error));
        if self.path.is_file() {
            return read();
        }
        let mut pipes = lock(&PIPES);
        if let Some(bytes) = pipes.get(&self.path) {
            return Ok(bytes.clone());
        }
        let bytes = read()?;
        // A regular file that was missing a moment ago must not be cached.
        if fs::metadata(&self.path).is_ok_and(|it| !it.is_file()) {
            pipes.insert(self.path.clone(), bytes.clone());
        }
        Ok(bytes)
    }

    /// Returns the password, which is the only line that is not blank. Spaces in that line belong to it.
    pub(super) fn password(&self) -> Result<String, ConfigError> {
        let invalid =
            |cause| self.invalid(&format!("{cause}; save the password alone in it, as UTF-8"));
        let text = String::from_utf8(self.read()?).ok().filter(|text| !text.contains('\0'));
        let text = text.ok_or_else(|| invalid("is not UTF-8"))?;
        let lines = text.trim_start_matches('\u{feff}').split(['\r', '\n']);
        let mut lines: Vec<_> = lines.filter(|line| !line.is_empty()).collect();
        if lines.len() > 1 {
            lines.retain(|line| !line.trim().is_empty());
        }
        match lines[..] {
            [] => Err(invalid("is empty")),
            [line] => Ok(line.to_owned()),
            _ => Err(invalid("has several lines")),
        }
    }

    /// Returns the error of a file with this flaw.
    pub(super) fn invalid(&self, flaw: &str) -> ConfigError {
        let path = Escaped(self.path.as_os_str().as_encoded_bytes());
        ConfigError::setting(format!("{} {path} {flaw}", self.setting))
    }

    /// People put the secret itself where its path belongs. So the value is shown only if it leads into a directory that exists.
    fn unreadable(&self, error: &io::Error) -> ConfigError {
        let value = self.path.to_string_lossy();
        let is_known = |path: &Path| path.parent().is_some() && path.exists();
        let remedy = match padding_of(&value) {
            Some(padding) if !value.trim().contains('\n') => {
                format!("pass its path, without {padding} around it")
            }
            _ if value.starts_with("~/") => "write the whole path: only a shell expands `~`".into(),
            None if self.path.ancestors().any(is_known) => {
                return self.invalid(&format!(
                    "cannot be read: {error}; check its path and its permissions"
                ));
            }
            _ => "pass the path of a file, and not its content".into(),
        };
        ConfigError::setting(format!(
            "the file of {} cannot be read: {error}; {remedy}",
            self.setting
        ))
    }
}
