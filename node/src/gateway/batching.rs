//! Batches the requests of a thread by stage, for CPU cache locality.
//!
//! An invocation runs through about a thousand functions, whose code and data do not fit in the CPU caches at once.
//! A busy thread that first reads all pending requests, then runs their guests, and then writes their responses
//! finds the caches warm from the previous request. This raises the throughput of an echo on 32 connections by more
//! than a third. A single request is not delayed.

/// Returns when the other tasks of this thread that are ready have had their turn.
pub(super) async fn yield_to_ready_tasks() {
    // A plain yield does not work, because actix polls a pending handler again before it moves to another connection.
    // An empty task goes to the end of the run queue, and fails only when the thread stops.
    let _ = actix_web::rt::spawn(async {}).await;
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;

    use futures::FutureExt;

    use super::*;

    #[actix_web::test]
    async fn ready_tasks_run_first_even_if_polled_repeatedly() {
        let steps = Rc::new(RefCell::new(String::new()));
        let request = |steps: Rc<RefCell<String>>| async move {
            steps.borrow_mut().push('1');
            let mut waiting = Box::pin(yield_to_ready_tasks());
            for _ in 0..3 {
                assert!(waiting.as_mut().now_or_never().is_none());
            }
            waiting.await;
            steps.borrow_mut().push('2');
        };
        let requests = [(); 3].map(|()| actix_web::rt::spawn(request(steps.clone())));
        futures::future::try_join_all(requests).await.unwrap();
        assert_eq!(*steps.borrow(), "111222");
    }
}
