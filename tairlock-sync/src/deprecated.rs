//! The methods that release af42542 had, so that its programs still compile. The old names of types are in the core.

use crate::{ClientBuilder, Versioned};

tairlock_core::__deprecated_methods!(ClientBuilder, Versioned);

#[cfg(feature = "redis")]
mod quorum {
    use std::sync::Arc;

    use tairlock_core::{
        deprecated::quorum_of,
        driver::{backend::Backend, memory::MemoryBackend, quorum::QuorumBackend},
        memory::SharedStore,
    };

    use crate::{ClientBuilder, ConfigError};

    #[doc(hidden)]
    impl ClientBuilder {
        #[deprecated = "use `quorum` with servers, or `in_memory_with` with one store"]
        pub fn quorum_stores(mut self, stores: impl IntoIterator<Item = Arc<SharedStore>>) -> Self {
            let stores: Vec<_> = stores.into_iter().collect();
            self.is_quorum = true;
            self.with_target(Box::new(|context| {
                if context.user_pool.is_some() {
                    return Err(ConfigError::Builder("a client in memory has no pool"));
                }
                let quorum = quorum_of(&stores, context.quorum_size)?;
                let member = |store| Arc::new(MemoryBackend::new(store)) as Arc<dyn Backend>;
                let members = stores.into_iter().map(member).collect();
                Ok(Arc::new(QuorumBackend::new(members, quorum, Arc::clone(&context.io))))
            }))
        }
    }
}
