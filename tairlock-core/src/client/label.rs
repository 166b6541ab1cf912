//! [`IntoLabel`]: the texts that a client's builder takes as a label.

use std::{borrow::Cow, rc::Rc, sync::Arc};

use crate::{ConfigError, Label};

/// The label of a client: a text, borrowed or owned, or `None` for no label.
///
/// The compiler infers `Form`. It keeps the implementation for all that converts into `Option<&str>` apart from those for
/// owned texts, which could otherwise overlap.
pub trait IntoLabel<Form> {
    /// Returns the label.
    ///
    /// # Errors
    /// [`ConfigError::BadLabel`].
    #[doc(hidden)]
    fn into_label(self) -> Result<Label, ConfigError>;
}

impl<'a, T: Into<Option<&'a str>>> IntoLabel<Option<&'a str>> for T {
    fn into_label(self) -> Result<Label, ConfigError> {
        self.into().map_or_else(|| Ok(Label::none()), Label::new)
    }
}

macro_rules! texts {
    ($($text:ty),+) => {$(
        impl IntoLabel<String> for $text {
            fn into_label(self) -> Result<Label, ConfigError> {
                Label::new(&self)
            }
        }

        impl IntoLabel<String> for &$text {
            fn into_label(self) -> Result<Label, ConfigError> {
                Label::new(self)
            }
        }
    )+};
}
texts!(String, Box<str>, Rc<str>, Arc<str>, Cow<'_, str>);

impl IntoLabel<String> for &&str {
    fn into_label(self) -> Result<Label, ConfigError> {
        Label::new(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_from_an_iterator_of_texts_keeps_its_text() {
        assert_eq!(<&&str as IntoLabel<String>>::into_label(&"web-1"), Label::new("web-1"));
    }
}
