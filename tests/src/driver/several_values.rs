//! Reads and updates of several values, through either driver.

/// The methods of `TestClient` for them, by the crate `$krate`. `$run` turns a call into its result.
macro_rules! methods {
    ($krate:ident, |$this:ident| $client:expr, |$call:ident| $run:expr) => {
        fn read_values(
            &self,
            all: &[ValueOptions],
        ) -> Result<Vec<Option<Snapshot<Vec<u8>>>>, Error> {
            let $this = self;
            let value = |it: &ValueOptions| {
                with_options!($client.versioned_with(&it.key, Codec::BYTES), it)
            };
            let values = $krate::Values::new(all.iter().map(value).collect::<Vec<_>>());
            let $call = values.read();
            $run
        }

        fn update_values(
            &self,
            all: &[ValueOptions],
            guard: Option<&Lease>,
            change: super::Change<'_, Vec<Option<Vec<u8>>>>,
        ) -> Result<(), Error> {
            let $this = self;
            let value = |it: &ValueOptions| {
                with_options!($client.versioned_with(&it.key, Codec::BYTES), it).optional()
            };
            let values = $krate::Values::new(all.iter().map(value).collect::<Vec<_>>());
            let values = guard.into_iter().fold(values, $krate::Values::guarded_by);
            let $call = values.update(change);
            $run
        }
    };
}
pub(super) use methods;
