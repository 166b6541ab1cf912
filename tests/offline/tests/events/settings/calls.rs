//! One call of each feature, for both drivers.

/// Defines a module with the calls of one driver.
macro_rules! calls {
    ($module:ident, $krate:ident, [$($async:tt)?], [$($await:tt)*]) => {
        pub(super) mod $module {
            use std::time::Duration;

            use $krate::{Client, ClientBuilder, Confirm, Error, Values};

            use crate::jobs::Jobs as _;
            use crate::settings::{CLIENT_TTL, LABEL, PREFIX, RETENTION, TIMEOUT, table::{Feature, Setting}};

            const TTL: Duration = Duration::from_secs(600);

            /// Returns `builder` with `setting` if that `is_set`, and otherwise without its effect.
            pub(in crate::settings) fn configure(builder: ClientBuilder, setting: Setting, is_set: bool) -> ClientBuilder {
                match setting {
                    _ if !is_set && !setting.confirms() => builder,
                    Setting::Prefix => builder.prefix(PREFIX),
                    Setting::Label => builder.label(LABEL),
                    Setting::ResponseTimeout => builder.response_timeout(TIMEOUT),
                    Setting::FenceRetention => builder.fence_retention(RETENTION),
                    Setting::Ttl => builder.ttl(CLIENT_TTL),
                    Setting::Confirm if is_set => builder.confirm(Confirm::replicas(1)),
                    Setting::DefaultConfirm if is_set => builder,
                    Setting::SparedWrites if is_set => builder.confirm_writes(false),
                    Setting::Confirm | Setting::DefaultConfirm | Setting::SparedWrites | Setting::ConfirmOfRun => {
                        builder.confirm(Confirm::none())
                    }
                }
            }

            /// Prepares what the features need, calls `begin`, and then uses `feature`.
            pub(in crate::settings) $($async)? fn call(feature: Feature, client: &Client, begin: &(dyn Fn() + Sync)) -> Result<(), Error> {
                let value = |key| client.versioned::<u32>(key).default(0);
                let fenced = |key| client.lock(key).fence(true);
                let add = |n: &mut u32| {
                    *n += 1;
                    Ok::<_, Error>(())
                };
                let guard = client.lock("held").ttl(TTL).acquire()$($await)*.unwrap();
                let writer = client.rw_lock("written").ttl(TTL).write()$($await)*.unwrap();
                let _permit = client.semaphore("shared", 2).ttl(TTL).acquire()$($await)*.unwrap();
                let passed = client.lock("passed").acquire()$($await)*.unwrap().detach().unwrap();
                let version = value("stored").create(&0)$($await)*.unwrap();
                begin();
                match feature {
                    Feature::Lock => fenced("a").acquire()$($await)*.map(drop),
                    Feature::LockAll => client.lock_all(["a", "b"].map(fenced)).acquire()$($await)*.map(drop),
                    Feature::Reader => client.rw_lock("a").fence(true).read()$($await)*.map(drop),
                    Feature::Writer => client.rw_lock("a").fence(true).write()$($await)*.map(drop),
                    Feature::Permit => client.semaphore("a", 2).fence(true).acquire()$($await)*.map(drop),
                    Feature::Election => client.election("a").wait(Duration::ZERO).campaign()$($await)*.map(drop),
                    Feature::Extension => guard.extend(TTL * 2)$($await)*.map(drop),
                    Feature::Resumption => client.resume(passed)$($await)*.map(drop),
                    Feature::Downgrade => writer.downgrade()$($await)*.map(drop),
                    Feature::Release => guard.release()$($await)*.map(drop),
                    Feature::ForceRelease => client.force_release("passed")$($await)*.map(drop),
                    Feature::Inspection => client.inspect("held")$($await)*.map(drop),
                    Feature::Resize => client.semaphore("shared", 2).resize(3)$($await)*.map(drop),
                    Feature::Read => {
                        value("stored").read()$($await)*?;
                        Values::new(value("stored")).read()$($await)*?;
                        client.fenced::<u32>("a").get()$($await)*?;
                        client.once::<()>("a").status()$($await)*.map(drop)
                    }
                    Feature::Create => value("a").create(&1)$($await)*.map(drop),
                    Feature::Overwrite => value("stored").overwrite(&1)$($await)*.map(drop),
                    Feature::CompareAndSet => value("stored").compare_and_set(&1, version)$($await)*.map(drop),
                    Feature::Remove => value("stored").remove(version)$($await)*,
                    Feature::Update => value("stored").update(add)$($await)*,
                    Feature::UnchangedUpdate => value("stored").update_option(|_| Ok(()))$($await)*,
                    Feature::MultiKeyUpdate => Values::new((value("stored"), value("a"))).update(|(n, _)| add(n))$($await)*,
                    Feature::GuardedUpdate => value("stored").guarded_by(guard.lease()).update(add)$($await)*,
                    Feature::FencedWrite => client.fenced("a").set(&1, 1)$($await)*,
                    Feature::Once => client.job("a").run(|_| $($async)? { Ok(()) })$($await)*,
                    Feature::Reconciliation => client.once::<()>("a").forget()$($await)*.map(drop),
                    Feature::HealthCheck => client.check_health(Duration::from_secs(5))$($await)*,
                    Feature::Request => unreachable!("a request goes through its layer"),
                }
            }
        }
    };
}

calls!(asynchronous, tairlock, [async], [.await]);
calls!(blocking, tairlock_sync, [], []);
