//! An instance that serves one client while that is connected. It is called for each frame, and keeps its
//! memory between the calls.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::{sleep, timeout};
use wasmtime::{AsContextMut, Instance, ModuleExport, Store};

use super::call::{Call, Outcome};
use super::failure::{Failure, Stop};
use super::guest::{Deadline, Guest, Stdout};
use super::operations::cpu_time::CpuTime;
use super::output::LineStream;
use super::prepared::{PreparedModule, SocketExports};
use super::run::{INITIALIZE_TIMEOUT, call, finish, function, len32, new_store};
use super::waiting::{ConnectionLimit, Sleeper};
use super::warm_memory;
use crate::budget::Reservation;
use orama_proto::invocation::LogLevel;

/// A client event that is delivered to an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientEvent {
    /// The client has sent a frame.
    Frame,
    /// The client has left, or is being disconnected.
    Close,
}

/// An instance with its client.
pub struct Session {
    store: Store<Guest>,
    instance: Instance,
    exports: SocketExports,
    /// A guest that trapped, exited or was stopped during a call cannot be called again.
    is_alive: bool,
    sleeper: Option<Box<Sleeper>>,
    /// Declared last, so that it is released after the instance.
    _memory: Option<Arc<Reservation>>,
}

impl Session {
    /// Creates and initialises the instance, and calls `ws_open`. Returns no session if the guest rejects the client or
    /// fails.
    pub(super) async fn open(module: &PreparedModule, mut call: Call) -> (Option<Self>, Outcome) {
        // The first message is passed to an export, so stdin is empty.
        let hello = std::mem::take(&mut call.input);
        let memory = call.memory.clone();
        // It is packed only between its calls.
        let connections = call.connections.take();
        let stdout = Stdout::Log(LineStream::new(LogLevel::Info));
        let guest = module.guest(call, stdout);
        let mut store = new_store(module.pre.module().engine(), guest);
        let cpu_time = CpuTime::default();
        let initialized = match cpu_time.measure(Box::pin(begin(module, &mut store))).await {
            Err(_) if was_starved(store.data(), cpu_time.total()) => {
                let cause = "the node was too busy to initialise it in time";
                Err(Failure::Instance(wasmtime::Error::msg(cause)))
            }
            initialized => initialized,
        };
        let mut session = match initialized {
            Ok((instance, exports)) => Self {
                sleeper: connections.and_then(|it| Sleeper::new(store.data(), it)),
                store,
                instance,
                exports,
                is_alive: true,
                _memory: memory,
            },
            Err(failure) => {
                warm_memory::release_pages(&mut store);
                return (None, finish(store.data_mut(), Err(failure)));
            }
        };
        let (code, outcome) = session.enter(session.exports.open, &hello, true).await;
        let is_accepted = session.is_alive && code == 0;
        (is_accepted.then_some(session), outcome)
    }

    pub fn is_alive(&self) -> bool {
        self.is_alive
    }

    /// Waits until the node needs the instance's memory, and packs it. The next event cancels this.
    pub(crate) async fn rest(&mut self) -> Result<(), ConnectionLimit> {
        let Some(sleeper) = self.sleeper.as_mut().filter(|it| it.is_awake()) else {
            return Ok(());
        };
        sleep(sleeper.patience()).await;

        sleeper.until_needed(Duration::ZERO).await;
        Box::pin(sleeper.rest(self.store.as_context_mut(), false)).await
    }

    /// Waits for the memory of a packed instance. After an error, the instance cannot be called.
    pub(crate) async fn reserve(&mut self) -> Result<(), ConnectionLimit> {
        if let Some(sleeper) = self.sleeper.as_mut().filter(|it| !it.is_awake()) {
            Box::pin(sleeper.reserve())
                .await
                .inspect_err(|_| self.is_alive = false)?;
        }
        Ok(())
    }

    /// Calls the guest's export for an event. The code 0 keeps the connection open. After a rest, call
    /// [`Self::reserve`] first.
    pub(super) async fn deliver(&mut self, event: ClientEvent, mut call: Call) -> (i32, Outcome) {
        let input = std::mem::take(&mut call.input);
        self.store.data_mut().take(call);
        match event {
            ClientEvent::Frame => self.enter(self.exports.frame, &input, true).await,
            ClientEvent::Close => self.enter(self.exports.close, &input, false).await,
        }
    }

    /// Calls an export with some bytes.
    async fn enter(
        &mut self,
        export: ModuleExport,
        input: &[u8],
        returns_code: bool,
    ) -> (i32, Outcome) {
        let limit = self.store.data().deadline.after;
        self.store.set_epoch_deadline(1);
        let result = timeout(limit, self.call(export, input, returns_code))
            .await
            .unwrap_or(Err(Failure::Timeout));
        self.is_alive = result.is_ok();
        // Other guests may use the slow lane until the next frame.
        self.store.data().lane.release();
        let code = result.as_ref().copied().unwrap_or(0);
        let outcome = super::run::finish_in(&mut self.store, result.map(|_| None));
        // A resting instance with a request would count as one that has yet to respond.
        self.store.data_mut().http_request = None;
        self.store.data_mut().client = None;
        (code, outcome)
    }

    async fn call(
        &mut self,
        export: ModuleExport,
        input: &[u8],
        returns_code: bool,
    ) -> Result<i32, Failure> {
        if let Some(sleeper) = self.sleeper.as_mut().filter(|it| !it.is_awake()) {
            Box::pin(sleeper.unpack(self.store.as_context_mut()))
                .await
                .map_err(Failure::Run)?;
            self.store.set_epoch_deadline(1);
        }
        let instance = &self.instance;
        let store = &mut self.store;
        let len = len32(input.len());
        let ptr = match len {
            0 => 0,
            _ => {
                let alloc = function::<u32, u32>(instance, store, &self.exports.input)?;
                let ptr = call(&alloc, store, len).await?;
                let memory = store.data().memory.filter(|_| ptr != 0);
                let written = memory.map(|memory| memory.write(&mut *store, ptr as usize, input));
                if !matches!(written, Some(Ok(()))) {
                    return Err(Failure::Run(Stop::BadPointer.into()));
                }
                ptr
            }
        };
        if returns_code {
            let export = function::<(u32, u32), i32>(instance, store, &export)?;
            return call(&export, store, (ptr, len)).await;
        }
        let export = function::<(u32, u32), ()>(instance, store, &export)?;
        call(&export, store, (ptr, len)).await?;
        Ok(0)
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        warm_memory::release_pages(&mut self.store);
    }
}

/// Whether a guest has passed its deadline with hardly any CPU time.
fn was_starved(guest: &Guest, cpu_time: Duration) -> bool {
    Instant::now() >= guest.deadline.at && cpu_time < guest.deadline.after / 20
}

/// Creates the instance and initialises it, without a caller.
async fn begin(
    module: &PreparedModule,
    store: &mut Store<Guest>,
) -> Result<(Instance, SocketExports), Failure> {
    let exports = module.sockets.ok_or_else(|| {
        // The exports were checked at deploy.
        Failure::Run(wasmtime::Error::msg("the module has no `ws_frame`"))
    })?;
    let call_deadline = store.data().deadline;
    let after = call_deadline.after.min(INITIALIZE_TIMEOUT);
    let at = Instant::now() + after;
    store.data_mut().deadline = Deadline { at, after };
    store.data_mut().in_call = false;
    store.set_epoch_deadline(1);
    let initialized = timeout(after, async {
        let instance = module.instantiate(store).await.map_err(Failure::Instance)?;
        if let Some(begin) = exports.begin {
            let begin = function::<(), ()>(&instance, store, &begin)?;
            match call(&begin, store, ()).await {
                // An instance whose program has exited may still be called, if its language allows that.
                Err(Failure::Run(error)) if matches!(error.downcast_ref(), Some(Stop::Exit(0))) => {
                }
                result => result?,
            }
        }
        Ok(instance)
    });
    let instance = initialized.await.unwrap_or(Err(Failure::Timeout))?;
    let guest = store.data_mut();
    guest.in_call = true;
    guest.deadline = Deadline {
        at: Instant::now() + call_deadline.after,
        after: call_deadline.after,
    };
    Ok((instance, exports))
}
