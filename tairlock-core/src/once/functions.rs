//! [`Functions`]: the functions with `#[run_once]` that a client has met.
//!
//! A record names its function without a module or a type, so that the function can move. `Sms::send`
//! would therefore return the result of `Mail::send`, and send nothing. But a function that has
//! moved is never twice in one program.

use std::{collections::HashMap, ptr};

use crate::{
    ConfigError, Key,
    sync::{Mutex, lock_ignoring_poison},
};

/// A function with `#[run_once]` that states no `name`. Each has its own `static`.
#[derive(Debug)]
pub struct Declaration {
    /// The function's name.
    pub name: &'static str,
    /// The template of its key, with `{}` for each value. It is `None` if the key may also tell
    /// functions apart in another way, as an expression or a field of `self` can.
    pub template: Option<&'static str>,
}

/// A function, and the name of a type in it that shows the parameters of its `impl` or its trait.
pub type Instance = (&'static Declaration, &'static str);

/// The functions of each name, each with its last key.
#[derive(Debug, Default)]
pub(crate) struct Functions(Mutex<HashMap<&'static str, Vec<(Instance, Key)>>>);

impl Functions {
    /// Takes a call of `instance`, unless an earlier function has its name and its keys.
    pub(crate) fn admit(&self, instance: Instance, key: &Key) -> Result<(), ConfigError> {
        let (function, types) = instance;
        let mut all = lock_ignoring_poison(&self.0);
        let namesakes = all.entry(function.name).or_default();
        let is_same = |other: &Instance| ptr::eq(other.0, function) && other.1 == types;
        let is_rival = |(other, last): &(Instance, Key)| {
            let has_template = function.template.is_some() && function.template == other.0.template;
            !is_same(other) && (has_template || last == key)
        };
        if namesakes.iter().any(is_rival) {
            return Err(ConfigError::SharedRun { name: function.name, key: key.to_string() });
        }
        namesakes.retain(|(other, _)| !is_same(other));
        namesakes.push((instance, key.clone()));
        Ok(())
    }
}
