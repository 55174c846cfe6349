//! Limits the CPU time of a script's start-up. A limit on wall time would reject a valid script on a busy node.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use wasmtime::Store;

use super::super::guest::Guest;
use super::super::slices;

/// A part of the start-up with its own limit. As an error, it says that the limit is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum CpuLimit {
    #[error("the script has not been parsed after {} seconds of CPU time", .0.as_secs())]
    Parsing(Duration),
    #[error("the script's top level has not ended after {} seconds of CPU time", .0.as_secs())]
    TopLevel(Duration),
}

impl CpuLimit {
    /// Starts to count, and replaces an earlier limit. The guest must run on this thread, and have it to itself.
    pub(super) fn apply(self, store: &mut Store<Guest>) {
        let (Self::Parsing(limit) | Self::TopLevel(limit)) = self;
        let deadline = thread_cpu_time() + limit;
        store.epoch_deadline_callback(move |store| {
            if thread_cpu_time() >= deadline {
                return Err(self.into());
            }
            slices::at_tick(store)
        });
    }
}

fn thread_cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use orama_proto::FunctionName;
    use wasmtime::{Config, Engine, Func, Instance, Module};

    use super::super::super::guest::{Allocator, Stdout};
    use super::super::super::headroom::Headroom;
    use super::super::super::output::Output;
    use super::super::super::run::new_store;
    use super::super::super::snapshot::anonymous_call;
    use super::*;

    const LIMIT: CpuLimit = CpuLimit::TopLevel(Duration::from_millis(100));

    /// Runs a guest that calls `step` in a loop until that returns false. The epoch advances after each step.
    async fn run(step: fn() -> bool) -> wasmtime::Result<()> {
        let engine = Engine::new(Config::new().epoch_interruption(true)).unwrap();
        let wat = r#"(module
            (import "" "step" (func $step (result i32)))
            (func $check_epoch)
            (func (export "run") (loop $again (call $step) (call $check_epoch) (br_if $again))))"#;
        let module = Module::new(&engine, wat::parse_str(wat).unwrap()).unwrap();
        let call = anonymous_call(&FunctionName::parse("script").unwrap()).unwrap();
        let stdout = Stdout::Result(Output::default());
        let guest = Guest::new(call, Allocator::None, stdout, Headroom::default());
        let mut store = new_store(&engine, guest);
        let step = Func::wrap(&mut store, move || {
            engine.increment_epoch();
            i32::from(step())
        });
        let instance = Instance::new_async(&mut store, &module, &[step.into()]).await?;
        let run = instance.get_typed_func::<(), ()>(&mut store, "run")?;
        LIMIT.apply(&mut store);
        run.call_async(&mut store, ()).await
    }

    #[tokio::test]
    async fn an_endless_loop_reaches_the_limit() {
        let error = run(|| true).await.unwrap_err();
        assert_eq!(error.downcast_ref::<CpuLimit>(), Some(&LIMIT));
    }

    #[tokio::test]
    async fn time_without_the_cpu_does_not_count() {
        let descheduled = || {
            std::thread::park_timeout(Duration::from_millis(200));
            false
        };
        run(descheduled).await.unwrap();
    }
}
