//! [`Fleet`]: the instances of the payment service, which are replaced one at a time.

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use tairlock_tests::program::Program;

use super::settings::Settings;

/// The instances that get new requests, as a load balancer lists them.
pub(super) type Addresses = Arc<Mutex<Vec<SocketAddr>>>;

pub(super) struct Fleet {
    settings: Settings,
    instances: Vec<Program>,
    addresses: Addresses,
}

impl Fleet {
    pub(super) fn start(settings: Settings, instances: usize) -> Self {
        let mut fleet = Self { settings, instances: Vec::new(), addresses: Addresses::default() };
        (0..instances).for_each(|_| fleet.add());
        fleet
    }

    pub(super) fn addresses(&self) -> Addresses {
        Arc::clone(&self.addresses)
    }

    /// Sends SIGTERM to the oldest instance, runs `meanwhile`, and replaces the instance when it has ended.
    pub(super) fn restart(&mut self, meanwhile: impl FnOnce()) {
        let mut program = self.remove_oldest();
        program.terminate();
        meanwhile();
        assert!(program.exited_successfully(), "an instance has failed");
        self.add();
    }

    pub(super) fn restart_all(&mut self) {
        (0..self.instances.len()).for_each(|_| self.restart(|| ()));
    }

    /// Kills and replaces the oldest instance. Returns its process ID.
    pub(super) fn crash(&mut self) -> u32 {
        let mut program = self.remove_oldest();
        program.kill();
        self.add();
        program.id()
    }

    fn remove_oldest(&mut self) -> Program {
        self.addresses.lock().expect("no panic").remove(0);
        self.instances.remove(0)
    }

    fn add(&mut self) {
        let path = std::env::current_exe().expect("the path of this program");
        let settings = serde_json::to_string(&self.settings).expect("JSON");
        let program =
            Program::start(path.to_str().expect("a UTF-8 path"), &["--service", &settings])
                .expect("a process");
        let address = program.line().parse().expect("its address");
        self.addresses.lock().expect("no panic").push(address);
        self.instances.push(program);
    }
}
