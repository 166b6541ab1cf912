//! One body with each pattern, receiver and set of attributes.

use std::{cell::Cell, panic::resume_unwind};

use futures_util::future::BoxFuture;
use tairlock::{Error, distributed_lock, optimistic_retry, run_once};
use tokio::task::yield_now;

use crate::log::{Event, Job, Part, Unit, log};

thread_local!(static KEY: Cell<u32> = const { Cell::new(0) });

pub(crate) fn key() -> String {
    KEY.get().to_string()
}

/// Gives the next call a key without a stored result.
pub(crate) fn change_key() {
    KEY.set(KEY.get() + 1);
}

/// The way in which a call ends.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum End {
    Tail,
    Try,
    Return,
    Panic,
    DroppedUnpolled,
    DroppedWaiting,
    DroppedRunning,
}

pub(crate) type Output = Result<usize, Error>;

pub(crate) enum Call {
    Async(fn(End) -> BoxFuture<'static, Output>),
    Blocking(fn(End) -> Output),
}

pub(crate) struct Function {
    pub(crate) parameters: &'static str,
    /// Words that describe its attributes.
    pub(crate) form: &'static str,
    pub(crate) call: Call,
}

impl Function {
    pub(crate) fn has(&self, word: &str) -> bool {
        self.form.split(' ').any(|own| own == word)
    }
}

macro_rules! function {
    (
        ([$($parameter:tt)*] [$argument:expr] $used:tt [$($receiver:tt)*] [$($this:tt)*])
        $form:literal $(#[$($attribute:tt)*])* [$($value:tt)*] $($async:ident)?
    ) => {{
        #[derive(Clone)]
        #[allow(dead_code)]
        struct Service(Part);

        #[allow(unused)]
        impl Service {
            fn new() -> Self {
                Self(Part("self"))
            }

            $(#[$($attribute)*])*
            $($async)? fn call(
                $($receiver)* $($value)* first: Part, $($parameter)*, last: Part, end: End
            ) -> Output {
                let _local = Part("local");
                _ = (&last, &$used);
                log(Event::BodyBegan);
                $($async { yield_now().await }.await;)?
                log(Event::BodyEnded);
                match end {
                    End::Try => Err(Error::Closed)?,
                    End::Return => return Ok(Part("temporary").0.len() + 1),
                    End::Panic => resume_unwind(Box::new(())),
                    _ => {}
                }
                Ok(Part("temporary").0.len())
            }
        }
        let call = function!(
            @$($async)? |end| Service::call($($this)* Part("first"), $argument, Part("last"), end)
        );
        Function { parameters: stringify!($($receiver)* $($parameter)*), form: $form, call }
    }};
    (@async |$end:ident| $call:expr) => { Call::Async(|$end| Box::pin($call)) };
    (@|$end:ident| $call:expr) => { Call::Blocking(|$end| $call) };
}

/// Makes two rows for a signature. `$finish` is the `on_cancel` that its receiver allows.
macro_rules! rows {
    ($signature:tt $($finish:ident)?) => {[
        vec![
            function!($signature "plain" []),
            function!($signature "blocking lock" #[distributed_lock(key = key())] []),
            function!($signature "blocking lock bypassed"
                #[distributed_lock(key = key(), when = key().is_empty())] []),
            function!($signature "blocking once" #[run_once(key = key(), keep = "24h", on_error = retry)] []),
            function!($signature "blocking update"
                #[optimistic_retry(key = key(), default = 0)] [#[value] n: &mut u8,]),
        ],
        vec![
            function!($signature "plain" [] async),
            function!($signature "lock" #[distributed_lock(key = key())] [] async),
            function!($signature "lock bypassed"
                #[distributed_lock(key = key(), when = key().is_empty())] [] async),
            function!($signature "lock or_else"
                #[distributed_lock(key = key(), or_else = Err)] [] async),
            function!($signature "once"
                #[run_once(key = key(), keep = "24h", on_error = retry, on_cancel = drop)] [] async),
            function!($signature "update"
                #[optimistic_retry(key = key(), default = 0)] [#[value] n: &mut u8,] async),
            $(
                function!($signature "lock finish"
                    #[distributed_lock(key = key(), on_cancel = $finish)] [] async),
                function!($signature "lock finish instrument"
                    #[distributed_lock(key = key(), on_cancel = $finish)]
                    #[tracing::instrument(skip_all)] [] async),
                function!($signature "once finish"
                    #[run_once(key = key(), keep = "24h", on_error = retry, on_cancel = $finish)] [] async),
            )?
        ],
    ]};
}

/// Adds the rows of a pattern to `$table`: as a function, and as methods if `$cfg` holds.
macro_rules! pattern {
    ($table:ident, $cfg:meta, $($pattern:tt)*) => {
        $table.extend(rows!(($($pattern)* [] []) finish));
        #[cfg($cfg)]
        $table.extend(rows!(($($pattern)* [self,] [Service::new(),]) finish));
        #[cfg($cfg)]
        $table.extend(rows!(($($pattern)* [&self,] [leak(Service::new()),]) finish_on_clone));
        #[cfg(full)]
        $table.extend(rows!(($($pattern)* [&mut self,] [leak(Service::new()),])));
        #[cfg(full)]
        $table.extend(rows!(
            ($($pattern)* [self: std::sync::Arc<Self>,] [Service::new().into(),]) finish
        ));
    };
}

fn leak<T>(value: T) -> &'static mut T {
    Box::leak(Box::new(value))
}

/// Returns rows of a plain function, followed by its annotated forms.
///
/// A pattern comes with its argument, and with the name that the body uses. A part that it does not
/// bind is called `rest`.
pub(crate) fn table() -> Vec<Vec<Function>> {
    let mut table = Vec::new();
    pattern!(table, test, [mut a: Part] [Part("a")] a);
    pattern!(table, full, [_: Part] [Part("a")] ());
    pattern!(table, full, [(a, _): (Part, Part)] [(Part("a"), Part("rest"))] a);
    pattern!(table, full, [Job { b, a }: Job] [Job { a: Part("a"), b: Part("b") }] a);
    pattern!(table, full, [Job { mut b, .. }: Job] [Job { a: Part("rest"), b: Part("b") }] b);
    pattern!(table, full, [[a, ..]: [Part; 2]] [[Part("a"), Part("rest")]] a);
    pattern!(table, full, [Part(name): Part] [Part("rest")] name);
    pattern!(table, full, [Unit: Unit] [Unit] ());
    table
}
