//! Work on several threads, with a line of progress now and then.

use std::{
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    thread,
};

use anyhow::Result;

/// Calls `work` for each item, and returns the results in any order.
pub(crate) fn map<T: Sync, R: Send>(
    title: &str,
    jobs: usize,
    items: &[T],
    work: impl Fn(&T) -> Result<R> + Sync,
) -> Result<Vec<R>> {
    eprintln!("{title}: {}", items.len());
    let next = AtomicUsize::new(0);
    let job = || {
        let mut results = Vec::new();
        loop {
            let at = next.fetch_add(1, Relaxed);
            let Some(item) = items.get(at) else { return anyhow::Ok(results) };
            if at > 0 && at.is_multiple_of(200) {
                eprintln!("{title}: {at} of {}", items.len());
            }
            results.push(work(item).inspect_err(|_| next.store(items.len(), Relaxed))?);
        }
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..jobs).map(|_| scope.spawn(job)).collect();
        let mut all = Vec::new();
        for thread in threads {
            all.extend(thread.join().expect("no job panics")?);
        }
        Ok(all)
    })
}
