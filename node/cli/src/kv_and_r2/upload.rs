//! Sends entries to a store: small ones in batches, and the others alone.

use std::time::Duration;

use futures::{TryStreamExt, stream};
use orama_proto::api::kv_and_r2::NewObjects;
use orama_proto::limits::{OBJECT_BATCH_MAX, OBJECT_BATCH_MAX_BYTES};
use reqwest::{Method, RequestBuilder};

use super::entry::Entry;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::storage::TRANSFER_TIMEOUT;

const CONCURRENT_WRITES: usize = 8;
const ATTEMPTS_MAX: u32 = 30;

pub(super) async fn put_all(client: &Client, store: &str, entries: &[Entry]) -> Result<()> {
    stream::iter(batches(entries).into_iter().map(Ok))
        .try_for_each_concurrent(CONCURRENT_WRITES, |batch| async move {
            match batch[..] {
                [entry] => entry.put(client, store).await,
                _ => put_batch(client, store, &batch).await,
            }
        })
        .await
}

fn batches(entries: &[Entry]) -> Vec<Vec<&Entry>> {
    let (small, large): (Vec<_>, Vec<_>) = entries.iter().partition(|it| it.fits_into_batch());
    let mut batches = Vec::<Vec<&Entry>>::new();
    let mut bytes = 0;
    for entry in small {
        bytes += entry.batch_bytes();
        match batches.last_mut() {
            Some(batch) if batch.len() < OBJECT_BATCH_MAX && bytes <= OBJECT_BATCH_MAX_BYTES => {
                batch.push(entry);
            }
            _ => {
                batches.push(vec![entry]);
                bytes = entry.batch_bytes();
            }
        }
    }
    batches.extend(large.into_iter().map(|entry| vec![entry]));
    batches
}

async fn put_batch(client: &Client, store: &str, entries: &[&Entry]) -> Result<()> {
    let objects = entries.iter().map(|entry| entry.for_batch());
    let objects = objects.collect::<Result<_>>()?;
    let body = NewObjects { objects };
    let request = || {
        let query = [("store", store)];
        let request = client.build_request(Method::POST, &["objects", "values"], &query)?;
        Ok(request.json(&body))
    };
    let sent = send_with_retries(client, request, true).await;
    let first = entries.first().map_or("", |entry| &entry.key);
    sent.map_err(|error| error.at(format!("{} keys from {first:?}", entries.len())))
}

/// Retries while the gateway asks for it, so that an import survives a rate limit.
pub(super) async fn send_with_retries(
    client: &Client,
    request: impl Fn() -> Result<RequestBuilder>,
    is_large: bool,
) -> Result<()> {
    let mut attempts = 1..ATTEMPTS_MAX;
    loop {
        let result = client.send(request()?.timeout(TRANSFER_TIMEOUT)).await;
        let pause = match &result {
            Err(CliError::Api(failure)) if failure.status == 429 => failure.retry_after,
            Err(CliError::Api(failure)) => attempts.next().and(failure.retry_after),
            // The gateway closes the connection when it rejects a large body.
            Err(CliError::Unreachable { .. }) if is_large => attempts.next().and(Some(1)),
            _ => None,
        };
        let Some(seconds) = pause.filter(|seconds| *seconds <= 60) else {
            return result.map(drop);
        };
        tokio::time::sleep(Duration::from_secs(seconds.into())).await;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn each_entry_is_in_one_batch_that_the_node_accepts(
            sizes in prop::collection::vec(prop_oneof![400 => 0..600_usize, 1 => 65_530..65_540_usize], 0..1200),
        ) {
            let entry = |(key, size): (usize, &usize)| Entry::new(key.to_string(), vec![0; *size]);
            let entries = Vec::from_iter(sizes.iter().enumerate().map(entry));
            let batches = batches(&entries);
            let keys = batches.iter().flatten().map(|entry| entry.key.parse::<usize>().unwrap());
            let mut keys = Vec::from_iter(keys);
            keys.sort_unstable();
            prop_assert_eq!(keys, Vec::from_iter(0..sizes.len()));
            for batch in batches.iter().filter(|batch| batch.len() > 1) {
                let bytes: usize = batch.iter().map(|entry| entry.batch_bytes()).sum();
                prop_assert!(batch.len() <= OBJECT_BATCH_MAX && bytes <= OBJECT_BATCH_MAX_BYTES);
                prop_assert!(batch.iter().all(|entry| entry.fits_into_batch()));
            }
        }
    }
}
