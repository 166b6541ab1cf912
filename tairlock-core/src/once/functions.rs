//! [`Functions`]: the functions with `#[run_once]` that a client has met.
//!
//! A record names its function without a module or a type, so that the function can move. `Sms::send`
//! would therefore return the result of `Mail::send`, and send nothing. But a function that has
//! moved is never twice in one program.

use std::{collections::HashMap, ptr, sync::Mutex};

use crate::{ConfigError, Key, sync::lock_ignoring_poison};

/// A function with `#[run_once]` that states no `name`. Each has its own `static`.
#[derive(Debug)]
pub struct Declaration {
    /// The function's name.
    pub name: &'static str,
    /// The template of its key, with `{}` for each value. It is `None` if the key may also tell
    /// functions apart in another way, as an expression or a field of `self` can.
    pub template: Option<&'static str>,
}

/// The functions of each name, each with its last key.
#[derive(Debug, Default)]
pub(crate) struct Functions(Mutex<HashMap<&'static str, Vec<(&'static Declaration, Key)>>>);

impl Functions {
    /// Takes a call of `function`, unless an earlier function has its name and its keys.
    pub(crate) fn admit(
        &self,
        function: &'static Declaration,
        key: &Key,
    ) -> Result<(), ConfigError> {
        let mut all = lock_ignoring_poison(&self.0);
        let namesakes = all.entry(function.name).or_default();
        let is_rival = |(other, last): &(&Declaration, Key)| {
            let has_template = function.template.is_some() && function.template == other.template;
            !ptr::eq(*other, function) && (has_template || last == key)
        };
        if namesakes.iter().any(is_rival) {
            return Err(ConfigError::SharedRun { name: function.name, key: key.to_string() });
        }
        namesakes.retain(|(other, _)| !ptr::eq(*other, function));
        namesakes.push((function, key.clone()));
        Ok(())
    }
}
