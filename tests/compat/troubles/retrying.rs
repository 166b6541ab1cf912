//! `retrying!`: the choice `OnError::Retry`, for programs that are also built against 0.1.15.

/// Returns a `Once` whose errors are retried.
///
/// Releases before 0.2.0 always retry, and have neither the type nor the method. Where they exist,
/// the inner import hides the stand-in for the type, and the method goes before that of the trait.
macro_rules! retrying {
    ($once:expr) => {{
        #[allow(dead_code, reason = "only earlier releases use it")]
        enum OnError {
            Retry,
        }
        #[allow(dead_code, reason = "only earlier releases use it")]
        trait Earlier: Sized {
            fn on_error(self, _: OnError) -> Self {
                self
            }
        }
        impl<T> Earlier for T {}
        let once = $once;
        {
            #[allow(
                unused_imports,
                clippy::wildcard_imports,
                reason = "the type may be missing"
            )]
            use tairlock::*;
            once.on_error(OnError::Retry)
        }
    }};
}
pub(crate) use retrying;
