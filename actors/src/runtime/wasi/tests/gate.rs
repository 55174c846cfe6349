//! Operations and blocking host functions behind an output gate.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use futures::StreamExt;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use wasmtime::Caller;

use super::*;
use crate::runtime::gate::{GateBroken, InTransaction, OutputGate, Ticket};
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::operations;

/// A gate whose tickets the test resolves.
#[derive(Default)]
struct ManualGate {
    tickets: Mutex<Vec<Option<oneshot::Sender<()>>>>,
    in_transaction: bool,
}

impl ManualGate {
    fn release(&self, ticket: usize) {
        let _ = self.tickets.lock()[ticket].take().unwrap().send(());
    }

    fn fail(&self, ticket: usize) {
        self.tickets.lock()[ticket] = None;
    }
}

impl OutputGate for ManualGate {
    fn ticket(&self) -> Ticket {
        let (sender, receiver) = oneshot::channel();
        self.tickets.lock().push(Some(sender));
        Box::pin(async move { receiver.await.map_err(|_| GateBroken) })
    }

    fn seal_for_output(&self) -> Result<Ticket, InTransaction> {
        if self.in_transaction {
            return Err(InTransaction);
        }
        Ok(self.ticket())
    }
}

async fn gated(gate: ManualGate) -> (Harness, Arc<ManualGate>) {
    let mut h = Harness::new(b"").await;
    let gate = Arc::new(gate);
    h.store.data_mut().gate = Some(Arc::clone(&gate) as Arc<dyn OutputGate>);
    (h, gate)
}

/// Lets the operations run until they wait.
async fn settle() {
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
}

#[actix::test]
async fn operations_begin_in_order_and_only_with_a_resolved_ticket() {
    let (mut h, gate) = gated(ManualGate::default()).await;
    let begun = Rc::new(RefCell::new(Vec::new()));
    let task = |number: u32| {
        let begun = Rc::clone(&begun);
        async move {
            begun.borrow_mut().push(number);
            Ok(())
        }
    };
    let guest = h.store.data_mut();
    let descriptors = [0, 1, 2, 3].map(|number| operations::start(guest, |_| task(number)));
    operations::start_ungated(guest, |_| task(9));
    settle().await;
    assert_eq!(*begun.borrow(), [9]);

    assert_eq!(h.call("fd_close", &[descriptors[1].into()]).await, OK);
    gate.fail(3);
    gate.release(2);
    settle().await;
    assert_eq!(*begun.borrow(), [9]);
    gate.release(0);
    settle().await;
    assert_eq!(*begun.borrow(), [9, 0, 2]);
    let failed = h.store.data_mut().operations.get(descriptors[3]).unwrap();
    let mut frame = [1; 100];
    assert_eq!(failed.read(&mut frame), 5 + GateBroken.to_string().len());
    assert_eq!(frame[0], 0, "the kind of a failure");
}

#[actix::test]
async fn each_write_to_an_input_and_its_end_wait_for_their_tickets() {
    let (mut h, gate) = gated(ManualGate::default()).await;
    let seen = Rc::new(RefCell::new(String::new()));
    let log = Rc::clone(&seen);
    let guest = h.store.data_mut();
    let fd = operations::start_with_input(guest, Bytes::new(), None, |_, mut input| async move {
        while let Some(chunk) = input.next().await {
            let Ok(chunk) = chunk else {
                log.borrow_mut().push_str(" aborted");
                return Ok(());
            };
            log.borrow_mut()
                .push_str(std::str::from_utf8(&chunk).unwrap());
        }
        log.borrow_mut().push_str(" ended");
        Ok(())
    });
    let input = guest.operations.input(fd).unwrap();
    gate.release(0);
    input.write(b"a").unwrap();
    settle().await;
    drop(input.push(Bytes::from_static(b"b")));
    settle().await;
    assert_eq!(*seen.borrow(), "");
    gate.release(1);
    settle().await;
    assert_eq!(*seen.borrow(), "a", "a later write does not delay it");
    input.end();
    gate.release(2);
    settle().await;
    assert_eq!(*seen.borrow(), "ab");
    gate.fail(3);
    settle().await;
    assert_eq!(*seen.borrow(), "ab aborted");
}

async fn effect(_: Caller<'_, Guest>) -> HostResult<u32> {
    Ok(7)
}

/// Calls a host function that is not on the list of exempt ones.
async fn call_unlisted(h: &mut Harness) -> HostResult<u32> {
    const UNLISTED: Import = import!([waits, errno] async unlisted() -> u32 = effect);
    let engine = h.store.engine().clone();
    let mut linker = Linker::new(&engine);
    (UNLISTED.link)(&mut linker, "env", &()).unwrap();
    let text = r#"(module (import "env" "unlisted" (func $f (result i32)))
        (func (export "run") (result i32) (call $f)))"#;
    let module = wasmtime::Module::new(&engine, wat::parse_str(text).unwrap()).unwrap();
    let instance = linker.instantiate_async(&mut h.store, &module).await?;
    let run = instance.get_typed_func::<(), u32>(&mut h.store, "run")?;
    run.call_async(&mut h.store, ()).await
}

#[actix::test]
async fn unlisted_import_blocks_until_its_ticket_resolves() {
    let mut ungated = Harness::new(b"").await;
    assert_eq!(call_unlisted(&mut ungated).await.unwrap(), 7);
    for is_released in [true, false] {
        let (mut h, gate) = gated(ManualGate::default()).await;
        let mut call = std::pin::pin!(call_unlisted(&mut h));
        while gate.tickets.lock().is_empty() {
            assert!(futures::poll!(&mut call).is_pending());
            tokio::task::yield_now().await;
        }
        assert!(futures::poll!(&mut call).is_pending());
        if is_released {
            gate.release(0);
            assert_eq!(call.await.unwrap(), 7);
        } else {
            gate.fail(0);
            assert!(call.await.unwrap_err().is::<GateBroken>());
        }
    }
}

#[actix::test]
async fn unlisted_import_in_a_synchronous_transaction_stops_the_guest() {
    let gate = ManualGate {
        in_transaction: true,
        ..ManualGate::default()
    };
    let (mut h, _) = gated(gate).await;
    let error = call_unlisted(&mut h).await.unwrap_err();
    let reason = error.root_cause().to_string();
    assert!(
        reason.starts_with("unlisted cannot be called inside transactionSync()"),
        "{reason}"
    );
}
