//! [`key!`](crate::key): the key of an attribute, for calls without one.

/// Builds the key that an attribute builds from the same template, as a
/// [`KeyBuilder`](crate::KeyBuilder).
///
/// Use it in place of `format!`, which encodes nothing, and would name another lock or value here:
///
/// ```
/// use tairlock::key;
///
/// let event = "lear-20:00";
/// let seat = 7;
/// let key = key!("seat:{event}:{seat}"); // as with `key = "seat:{event}:{seat}"`
/// assert_eq!(key.as_ref(), b"seat:lear-20%3A00:7");
/// ```
///
/// A placeholder names a variable, a field or a method without arguments, and borrows its value.
/// [`#[distributed_lock]`](crate::distributed_lock) has the rules of templates.
#[macro_export]
macro_rules! key {
    ($template:literal $(,)?) => {
        $crate::__private::key_in!($crate, $template)
    };
}
