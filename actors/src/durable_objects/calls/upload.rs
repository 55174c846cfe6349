//! The streamed body of a call. Its beginning is kept, so that a call that did not start can be sent again.

use std::convert::Infallible;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use orama_proto::limits::KIB;
use tokio::sync::mpsc;

use crate::durable_objects::instances::BodyPart;

/// The parts of a body that wait in each channel on their way.
pub(super) const QUEUED_PARTS: usize = 1;
const PART_MAX_BYTES: usize = 32 * KIB;
/// The memory of a kept part besides its data.
const PART_OVERHEAD: usize = 64;
/// More than the channels and a stream's window hold together. An object that lets more pass has started the call.
const KEPT_MAX_BYTES: usize = 512 * KIB;

/// A body that is read from `S`. `R` is the reservation of memory for a kept part.
pub(super) struct Upload<S, R> {
    input: S,
    /// The rest of the input's last chunk.
    rest: Bytes,
    /// All parts that were read, or `None` once that has become too much.
    kept: Option<Vec<(Bytes, R)>>,
    kept_bytes: usize,
}

impl<S, E, R> Upload<S, R>
where
    S: Stream<Item = Result<Bytes, E>> + Unpin,
{
    pub(super) fn new(input: S) -> Self {
        Self {
            input,
            rest: Bytes::new(),
            kept: Some(Vec::new()),
            kept_bytes: 0,
        }
    }

    /// Whether [`Self::send`] can be called again.
    pub(super) fn is_repeatable(&self) -> bool {
        self.kept.is_some()
    }

    /// Sends the body from its beginning, for as long as it is read. Returns only if the input fails.
    pub(super) async fn send(
        &mut self,
        parts: mpsc::Sender<BodyPart>,
        reserve: impl Fn(usize) -> Option<R>,
    ) -> Result<Infallible, E> {
        let mut index = 0;
        while let Ok(permit) = parts.reserve().await {
            let kept = self.kept.as_ref().and_then(|kept| kept.get(index));
            let part = match kept.map(|(part, _)| part.clone()) {
                Some(part) => Some(part),
                None => self.read(&reserve).await?,
            };
            let Some(part) = part else {
                permit.send(BodyPart::End);
                break;
            };
            permit.send(BodyPart::Data(part));
            index += 1;
        }
        std::future::pending().await
    }

    /// The next part of the input. It is never empty.
    async fn read(&mut self, reserve: &impl Fn(usize) -> Option<R>) -> Result<Option<Bytes>, E> {
        while self.rest.is_empty() {
            match self.input.next().await {
                Some(chunk) => self.rest = chunk?,
                None => return Ok(None),
            }
        }
        let part = self.rest.split_to(self.rest.len().min(PART_MAX_BYTES));
        if let Some(mut kept) = self.kept.take() {
            let size = part.len() + PART_OVERHEAD;
            self.kept_bytes += size;
            if self.kept_bytes <= KEPT_MAX_BYTES
                && let Some(reservation) = reserve(size)
            {
                // A copy, because the part may be a slice of a much larger buffer.
                kept.push((Bytes::copy_from_slice(&part), reservation));
                self.kept = Some(kept);
            }
        }
        Ok(Some(part))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use proptest::prelude::*;

    use super::*;

    /// Reads up to `parts` parts of one attempt. Returns their bytes, and whether the body has ended.
    fn attempt<S>(upload: &mut Upload<S, ()>, parts: usize) -> (Vec<u8>, bool)
    where
        S: Stream<Item = Result<Bytes, ()>> + Unpin,
    {
        let (sender, mut receiver) = mpsc::channel(QUEUED_PARTS);
        let mut sending = Box::pin(upload.send(sender, |_| Some(())));
        let mut bytes = Vec::new();
        for _ in 0..parts {
            assert!(sending.as_mut().now_or_never().is_none());
            match receiver.try_recv().unwrap() {
                BodyPart::Data(part) => bytes.extend_from_slice(&part),
                BodyPart::End => return (bytes, true),
            }
        }
        (bytes, false)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn no_byte_is_lost_or_repeated_by_abandoned_attempts(
            sizes in prop::collection::vec(0usize..80_000, 0..6),
            abandoned in prop::collection::vec(0usize..20, 0..4),
        ) {
            let chunks: Vec<Bytes> = sizes.iter().map(|size| (0..*size).map(|at| (at % 251) as u8).collect()).collect();
            let body = chunks.concat();
            let mut upload = Upload::new(futures::stream::iter(chunks.into_iter().map(Ok)));
            for parts in abandoned {
                prop_assert!(body.starts_with(&attempt(&mut upload, parts).0));
                prop_assert!(upload.is_repeatable());
            }
            prop_assert!(attempt(&mut upload, usize::MAX) == (body, true));
        }
    }

    #[test]
    fn long_body_is_sent_whole_but_not_kept() {
        let body = vec![1; 2 * KEPT_MAX_BYTES];
        let mut upload = Upload::new(futures::stream::iter([Ok(Bytes::from(body.clone()))]));
        assert!(attempt(&mut upload, usize::MAX) == (body, true));
        assert!(!upload.is_repeatable());
    }
}
