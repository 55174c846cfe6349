//! Calls without HTTP and without a node: instantiate, run, drop, on one thread.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::time::Instant;

use anyhow::ensure;
use bytes::Bytes;
use orama_actors::outbound::Egress;
use wasmtime::{Caller, Config, Enabled, Linker, Module, PoolingAllocationConfig, Store};

use crate::engine::Engine;
use crate::figures::Latencies;

/// How a function begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Begin {
    /// From its beginning.
    Plainly,
    /// From a snapshot.
    Snapshot,
}

/// Calls a guest so many times, each in a fresh instance, on a runtime of one thread as a worker of the node has.
///
/// # Errors
/// When it cannot be run so, or does not give the same answer each time.
pub fn calls(wasm: &[u8], input: &[u8], begin: Begin, calls: usize) -> anyhow::Result<Latencies> {
    // Each call of a program that ends by an exit code would pay for one.
    let captures = Backtrace::capture().status() == BacktraceStatus::Captured;
    ensure!(
        !captures,
        "set RUST_LIB_BACKTRACE=0: a node captures no backtraces of errors"
    );
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let (wasm, input) = (Bytes::copy_from_slice(wasm), Bytes::copy_from_slice(input));
    let measured = measure(wasm, input, begin, calls);
    runtime.block_on(tokio::task::LocalSet::new().run_until(measured))
}

async fn measure(
    wasm: Bytes,
    input: Bytes,
    begin: Begin,
    calls: usize,
) -> anyhow::Result<Latencies> {
    let engine = Engine::new(Egress::default())?;
    let guest = engine.prepare(wasm.clone(), begin).await?;
    let first = engine.run(&guest, engine.call(&guest, input.clone())).await;
    let answer = first.result?;
    if begin == Begin::Snapshot {
        engine.take_snapshot(&guest, wasm).await?;
    }
    let mut nanos = Vec::with_capacity(calls);
    for n in 0..calls + calls / 10 {
        let call = engine.call(&guest, input.clone());
        let began = Instant::now();
        let outcome = engine.run(&guest, call).await;
        let took = began.elapsed();
        let output = outcome.result?;
        ensure!(output == answer, "it answered {output:?}, not {answer:?}");
        // The first tenth warms the pool.
        if n >= calls / 10 {
            nanos.push(u64::try_from(took.as_nanos())?);
        }
    }
    Ok(Latencies::new(nanos))
}

/// The input that is left, and the output.
type Streams = (Bytes, Vec<u8>);

/// The same with wasmtime alone: a pool, and two host functions that do what a guest needs to echo.
///
/// # Errors
/// When the guest needs more, or does not echo.
pub fn calls_of_wasmtime(wasm: &[u8], input: &[u8], calls: usize) -> anyhow::Result<Latencies> {
    let mut pool = PoolingAllocationConfig::new();
    pool.total_core_instances(16)
        .total_memories(16)
        .linear_memory_keep_resident(1 << 20)
        .pagemap_scan(Enabled::Auto);
    let mut config = Config::new();
    config.allocation_strategy(pool);
    let engine = wasmtime::Engine::new(&config)?;
    let mut linker: Linker<Streams> = Linker::new(&engine);
    let wasi = "wasi_snapshot_preview1";
    linker.func_wrap(
        wasi,
        "fd_read",
        |caller: Caller<'_, Streams>, _: i32, iov, _: i32, done| {
            transfer(caller, iov, done, |(input, _), buffer| {
                let taken = input.split_to(buffer.len().min(input.len()));
                buffer[..taken.len()].copy_from_slice(&taken);
                taken.len()
            })
        },
    )?;
    linker.func_wrap(
        wasi,
        "fd_write",
        |caller: Caller<'_, Streams>, _: i32, iov, _: i32, done| {
            transfer(caller, iov, done, |(_, output), buffer| {
                output.extend_from_slice(buffer);
                buffer.len()
            })
        },
    )?;
    let guest = linker.instantiate_pre(&Module::new(&engine, wasm)?)?;
    let input = Bytes::copy_from_slice(input);
    let mut nanos = Vec::with_capacity(calls);
    for n in 0..calls + calls / 10 {
        let began = Instant::now();
        let mut store = Store::new(&engine, (input.clone(), Vec::new()));
        let instance = guest.instantiate(&mut store)?;
        let start = instance.get_typed_func::<(), ()>(&mut store, "_start")?;
        start.call(&mut store, ())?;
        let (_, output) = store.into_data();
        let took = began.elapsed();
        ensure!(output == input, "the echo answered {output:?}");
        if n >= calls / 10 {
            nanos.push(u64::try_from(took.as_nanos())?);
        }
    }
    Ok(Latencies::new(nanos))
}

/// Reads or writes the one buffer that a guest names, and tells it how many bytes that were.
fn transfer(
    mut caller: Caller<'_, Streams>,
    iov: i32,
    done: i32,
    with: impl FnOnce(&mut Streams, &mut [u8]) -> usize,
) -> wasmtime::Result<i32> {
    let beyond = || wasmtime::Error::msg("the guest names memory that it does not have");
    let memory = caller.get_export("memory").and_then(|e| e.into_memory());
    let (bytes, streams) = memory.ok_or_else(beyond)?.data_and_store_mut(&mut caller);
    let word = |at: usize| {
        let word = bytes.get(at..at + 4)?.try_into().ok()?;
        Some(u32::from_le_bytes(word) as usize)
    };
    let named = word(iov as usize).zip(word(iov as usize + 4));
    let (begin, length) = named.ok_or_else(beyond)?;
    let buffer = bytes.get_mut(begin..begin + length).ok_or_else(beyond)?;
    let count = with(streams, buffer) as u32;
    let told = bytes.get_mut(done as usize..done as usize + 4);
    told.ok_or_else(beyond)?
        .copy_from_slice(&count.to_le_bytes());
    Ok(0)
}
