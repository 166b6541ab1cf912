//! [`Slots`]: the place where a pool keeps its idle connections.

use std::{
    ops::{Deref, DerefMut},
    sync::{Arc, Mutex},
};

use crate::{
    BackendError,
    driver::{lock, redis::connection::RedisConnection},
};

/// A connection of a pool.
#[derive(Debug)]
pub struct Pooled {
    pub(super) connection: Arc<RedisConnection>,
    /// Counts the pool's connections, also if its slots close idle ones by themselves.
    pub(super) _open: Arc<()>,
}

/// A slot that is checked out. Dropped, it is idle if it has a connection, and gone otherwise.
pub type Slot = Box<dyn DerefMut<Target = Option<Pooled>> + Send + Sync>;

/// The idle connections of a pool. The pool itself limits how many slots are checked out.
pub trait Slots: Send + Sync {
    /// Checks out the slot that was used last, without waiting.
    fn idle(&self) -> Option<Slot>;

    /// Checks out an idle slot, or an empty one.
    ///
    /// # Errors
    /// If the operating system lacks the means for one.
    fn any(&self) -> Result<Slot, BackendError>;
}

/// Slots whose connections stay open until they break.
#[derive(Clone, Default)]
pub(super) struct Stack(Arc<Mutex<Vec<Pooled>>>);

struct StackSlot(Option<Pooled>, Stack);

impl Slots for Stack {
    fn idle(&self) -> Option<Slot> {
        let pooled = lock(&self.0).pop()?;
        Some(Box::new(StackSlot(Some(pooled), self.clone())))
    }

    fn any(&self) -> Result<Slot, BackendError> {
        Ok(self.idle().unwrap_or_else(|| Box::new(StackSlot(None, self.clone()))))
    }
}

impl Deref for StackSlot {
    type Target = Option<Pooled>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for StackSlot {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl Drop for StackSlot {
    fn drop(&mut self) {
        lock(&self.1.0).extend(self.0.take());
    }
}
