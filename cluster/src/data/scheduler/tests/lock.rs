//! The lock of interactive transactions.

use super::*;

fn scheduler() -> Arc<WriteScheduler> {
    let metrics = metrics();
    let budget = QueueBudget::new(WAITING_NODE_BYTES_MAX, &metrics);
    WriteScheduler::new(GroupId(1), metrics, budget)
}

fn lock(scheduler: &Arc<WriteScheduler>, number: u8) -> Admission {
    scheduler.lock(&id("acme"), TransactionId([number; 16]), 10, 1)
}

fn admit(scheduler: &Arc<WriteScheduler>, access: Access) -> Admission {
    let write = Write {
        access,
        ..write(QUICK, 10)
    };
    scheduler.admit(id("acme"), write, 1)
}

fn commit(number: u8) -> Access {
    Access::Commit(TransactionId([number; 16]))
}

#[test]
fn lock_stops_only_the_tenants_writes_of_its_database() {
    let scheduler = scheduler();
    let held = expect_admitted(lock(&scheduler, 1));
    assert!(!scheduler.is_lock_wanted(&id("acme")));
    drop(expect_admitted(admit(&scheduler, Access::Platform)));
    let elsewhere = scheduler.admit(id("other"), write(QUICK, 10), 1);
    drop(expect_admitted(elsewhere));
    let mut blocked = expect_queued(admit(&scheduler, Access::Tenant));
    let mut without_lock = expect_queued(admit(&scheduler, commit(2)));
    assert!(scheduler.is_lock_wanted(&id("acme")));
    drop(expect_admitted(admit(&scheduler, commit(1))));
    assert!(blocked.try_recv().is_err());
    drop(held);
    assert!(blocked.try_recv().is_ok() && without_lock.try_recv().is_ok());
}

#[test]
fn waiting_writes_go_together_between_two_transactions() {
    let scheduler = scheduler();
    let in_flight = expect_admitted(admit(&scheduler, Access::Tenant));
    let _platform = expect_admitted(admit(&scheduler, Access::Platform));
    let mut first = expect_queued(lock(&scheduler, 1));
    let mut early = expect_queued(admit(&scheduler, Access::Tenant));
    let mut second = expect_queued(lock(&scheduler, 2));
    let mut late = expect_queued(admit(&scheduler, Access::Tenant));
    drop(in_flight);
    let held = first.try_recv().unwrap();
    assert!(early.try_recv().is_err());
    drop(held);
    let writes = [early.try_recv().unwrap(), late.try_recv().unwrap()];
    let mut next = expect_queued(admit(&scheduler, Access::Tenant));
    assert!(second.try_recv().is_err());
    drop(writes);
    let _held = second.try_recv().unwrap();
    assert!(next.try_recv().is_err());
}

#[test]
fn transaction_that_gave_up_blocks_nobody() {
    let scheduler = scheduler();
    let in_flight = expect_admitted(admit(&scheduler, Access::Tenant));
    let given_up = expect_queued(lock(&scheduler, 1));
    let mut blocked = expect_queued(admit(&scheduler, Access::Tenant));
    drop(given_up);
    drop(in_flight);
    drop(blocked.try_recv().unwrap());
    let state = scheduler.state.lock();
    assert_eq!((state.active, state.limited), (0, 0));
}

#[test]
fn lock_of_an_earlier_term_frees_nothing() {
    let scheduler = scheduler();
    let old = expect_admitted(lock(&scheduler, 1));
    let new = scheduler.lock(&id("acme"), TransactionId([2; 16]), 10, 2);
    let _new = expect_admitted(new);
    drop(old);
    drop(expect_queued(admit(&scheduler, Access::Tenant)));
}
