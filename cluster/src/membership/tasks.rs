//! The background tasks of a node's membership, and the channels through which they own state.

use tokio::sync::{mpsc, watch};

/// Sends messages to a task, and reads the state that it publishes.
pub(super) struct Handle<Message, State> {
    pub(super) mailbox: mpsc::Sender<Message>,
    pub(super) state: watch::Receiver<State>,
}

/// The task's side of a [`Handle`].
pub(super) struct Owner<Message, State> {
    pub(super) mailbox: mpsc::Receiver<Message>,
    pub(super) state: watch::Sender<State>,
}

/// The mailbox has room for a message from each member. Further senders wait.
pub(super) fn channels<Message, State: Default>() -> (Handle<Message, State>, Owner<Message, State>)
{
    let (sender, mailbox) = mpsc::channel(orama_proto::limits::MEMBERS_MAX);
    let state = watch::Sender::default();
    let handle = Handle {
        mailbox: sender,
        state: state.subscribe(),
    };
    (handle, Owner { mailbox, state })
}

/// Handle of the tasks. Each of them holds a receiver of the stop signal until it has ended.
#[derive(Clone, Default)]
pub(super) struct Tasks(watch::Sender<bool>);

impl Tasks {
    /// Spawns a task that is cancelled when the node stops.
    pub(super) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let mut stop = self.0.subscribe();
        tokio::spawn(async move {
            tokio::select! {
                () = work => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
        });
    }

    pub(super) fn cancel(&self) {
        self.0.send_replace(true);
    }

    /// Cancels the tasks, and waits until they have ended.
    pub(super) async fn stop(&self) {
        self.cancel();
        self.0.closed().await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn stopped_tasks_have_released_what_they_held() {
        let tasks = Tasks::default();
        let files = Arc::new(());
        let held = Arc::clone(&files);
        tasks.spawn(async move {
            std::future::pending::<()>().await;
            drop(held);
        });
        tasks.stop().await;
        assert_eq!(Arc::strong_count(&files), 1);
    }
}
