//! A node under a real memory limit. A function that needs too much fails with a clear error, without harming the node
//! or other invocations.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use orama_proto::error::{ApiError, ErrorCode, ErrorEnvelope};

use orama_tests::{Deploy, Node, Reply, Tenant, await_record, gate, guests};
use tokio::task::JoinHandle;

const MIB: u64 = 1 << 20;
/// The Helm chart's memory limit for a node.
const LIMIT: u64 = 2048 * MIB;

/// A cgroup with a memory limit, nested in the test's own cgroup.
struct Cgroup {
    dir: PathBuf,
    usage: &'static str,
}

impl Cgroup {
    /// Returns `None` if cgroups cannot be created. The node then knows its limit, but the kernel does not enforce it.
    fn create(limit: u64) -> Option<Self> {
        static NUMBER: AtomicUsize = AtomicUsize::new(0);
        let current_cgroups = fs::read_to_string("/proc/self/cgroup").ok()?;
        let name = format!(
            "orama-test-{}-{}",
            std::process::id(),
            NUMBER.fetch_add(1, Ordering::Relaxed)
        );
        current_cgroups.lines().find_map(|line| {
            let mut fields = line.splitn(3, ':').skip(1);
            let controllers = fields.next()?;
            let path = fields.next()?.trim_start_matches('/');
            let (root, file, usage) = match controllers {
                "memory" => (
                    "/sys/fs/cgroup/memory",
                    "memory.limit_in_bytes",
                    "memory.max_usage_in_bytes",
                ),
                "" => ("/sys/fs/cgroup", "memory.max", "memory.peak"),
                _ => return None,
            };
            let dir = Path::new(root).join(path).join(&name);
            fs::create_dir(&dir).ok()?;
            let group = Self { dir, usage };
            fs::write(group.dir.join(file), limit.to_string()).ok()?;
            Some(group)
        })
    }

    /// A wrapper command that enters the cgroup and execs the node.
    fn wrapper(&self) -> Vec<String> {
        let procs = self.dir.join("cgroup.procs");
        let enter = format!("echo $$ >{} && exec \"$0\" \"$@\"", procs.display());
        ["/bin/sh", "-c", &enter].map(str::to_owned).to_vec()
    }

    fn peak_bytes(&self) -> u64 {
        let text = fs::read_to_string(self.dir.join(self.usage));
        text.map_or(0, |text| text.trim().parse().expect("a number"))
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        // A killed process takes a moment to leave the cgroup.
        let deadline = Instant::now() + Duration::from_secs(10);
        while fs::remove_dir(&self.dir).is_err() && Instant::now() < deadline {
            std::thread::yield_now();
        }
    }
}

/// A node and its cgroup. The node is dropped first.
struct LimitedNode {
    node: Node,
    group: Option<Cgroup>,
}

async fn limited(limit: u64) -> LimitedNode {
    let group = Cgroup::create(limit);
    let builder = match &group {
        Some(group) => Node::builder().own_compiler().wrapper(group.wrapper()),
        None => Node::builder()
            .own_compiler()
            .arg(format!("--memory-limit={limit}")),
    };
    LimitedNode {
        node: builder.start().await,
        group,
    }
}

impl LimitedNode {
    /// Asserts that the node's memory is below the limit: its peak in a cgroup, otherwise its current size.
    fn check(&self) {
        let used = match &self.group {
            Some(group) => group.peak_bytes(),
            None => self.node.resident_bytes(),
        };
        println!("at most {} MiB", used / MIB);
        assert!(used < LIMIT, "{used}");
    }
}

/// Allocates and touches one MiB for each byte of input.
const ALLOCATE: &str = "
    (i32.store (i32.const 0) (i32.const 1024))
    (i32.store (i32.const 4) (i32.const 1024))
    (if (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)) (then unreachable))
    (if (i32.eq (i32.const -1)
            (memory.grow (i32.mul (i32.const 16) (i32.load (i32.const 8))))) (then unreachable))
    (local.set $at (i32.const 65536))
    (local.set $end (i32.mul (memory.size) (i32.const 65536)))
    (loop $next
        (i32.store (local.get $at) (i32.const 1))
        (local.set $at (i32.add (local.get $at) (i32.const 4096)))
        (br_if $next (i32.lt_u (local.get $at) (local.get $end))))";

/// A module that runs [`ALLOCATE`], sleeps, and returns `1`.
fn allocator(millis: u64) -> Vec<u8> {
    guests::wat(&format!(
        r#"(module
            (import "wasi_snapshot_preview1" "poll_oneoff" (func $poll (param i32 i32 i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
            (memory (export "memory") 1)
            (data (i32.const 256) "1")
            (func (export "_start") (local $at i32) (local $end i32)
                {ALLOCATE}
                (i32.store (i32.const 80) (i32.const 1))
                (i64.store (i32.const 88) (i64.const {nanos}))
                (if (call $poll (i32.const 64) (i32.const 128) (i32.const 1) (i32.const 192)) (then unreachable))
                (i32.store (i32.const 0) (i32.const 256))
                (i32.store (i32.const 4) (i32.const 1))
                (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#,
        nanos = millis * 1_000_000,
    ))
}

/// Asserts that an invocation failed because the node had no memory for it.
fn expect_out_of_memory(reply: &Reply) -> ApiError {
    let error = reply.parse::<ErrorEnvelope>().error;
    assert_eq!(error.code, ErrorCode::ServiceUnavailable, "{reply:?}");
    assert!(
        error.message.contains("no more memory for it now"),
        "{reply:?}"
    );
    error
}

/// Invokes a function so that it allocates `mib` MiB.
async fn allocate(tenant: &Tenant, name: &str, mib: usize) -> Reply {
    tenant.invoke(name, vec![b'x'; mib]).await
}

/// Invocations of two other tenants, which hold all but about 100 MiB of the memory budget.
struct MemoryHogs(Vec<(Tenant, Vec<JoinHandle<Reply>>)>);

impl MemoryHogs {
    async fn fill(node: &Node) -> Self {
        let mut held = Vec::new();
        for (name, count) in [("first", 4), ("second", 1)] {
            let tenant = node.tenant(name).await;
            let keep = gate::function("keep", ALLOCATE).memory(256);
            tenant.deploy(keep).await;
            let calls = (0..count)
                .map(|_| {
                    let tenant = tenant.clone();
                    tokio::spawn(async move { allocate(&tenant, "keep", 200).await })
                })
                .collect();
            gate::await_guests(&tenant, count).await;
            held.push((tenant, calls));
        }
        assert!(node.metric("orama_memory_reserved_bytes").await >= (1_000 * MIB) as f64);
        Self(held)
    }

    /// Releases the invocations, and asserts that all succeed.
    async fn release(self) {
        for (tenant, calls) in self.0 {
            gate::release(&tenant).await;
            for call in calls {
                call.await.unwrap().output();
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_tenants_memory_use_does_not_fail_other_tenants_calls() {
    let limited = limited(LIMIT).await;
    let node = &limited.node;
    let greedy = node.tenant("greedy").await;
    let neighbour = node.tenant("neighbour").await;
    greedy
        .deploy(Deploy::new("large", &allocator(300)).memory(256))
        .await;
    neighbour
        .deploy(Deploy::new("small", &guests::echo()))
        .await;
    let large: Vec<_> = (0..40)
        .map(|number| {
            let greedy = greedy.clone();
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_millis(100 * number)).await;
                allocate(&greedy, "large", 200).await
            })
        })
        .collect();
    let mut calls = 0;
    while !large.iter().all(JoinHandle::is_finished) {
        assert_eq!(neighbour.invoke("small", "1").await.output(), b"1");
        calls += 1;
    }
    let mut succeeded = 0;
    for reply in large {
        let reply = reply.await.unwrap();
        match reply.status {
            200 => succeeded += 1,
            429 => drop(reply.expect_error(ErrorCode::RateLimited, &["memory"])),
            _ => drop(expect_out_of_memory(&reply)),
        }
    }
    println!("{succeeded} of 40 beside {calls} small calls");
    limited.check();
    assert!(succeeded >= 8 && calls > 40, "{succeeded}, {calls}");
    allocate(&greedy, "large", 200).await.output();
    assert!(node.metric("orama_memory_reserved_bytes").await < 1.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn growing_function_gets_free_memory_or_a_clear_error() {
    let limited = limited(LIMIT).await;
    let node = &limited.node;
    let tenant = node.tenant("grows").await;
    let grows = Deploy::new("grows", &allocator(1))
        .memory(256)
        .field("retry_count", 2)
        .field("retry_delay_seconds", 1);
    tenant.deploy(grows).await;
    allocate(&tenant, "grows", 1).await.output();
    // The function may grow far beyond its recent use while memory is free.
    allocate(&tenant, "grows", 250).await.output();
    // After enough small invocations, the function's reservation shrinks again.
    for _ in 0..60 {
        allocate(&tenant, "grows", 1).await.output();
    }
    let hogs = MemoryHogs::fill(node).await;
    allocate(&tenant, "grows", 1).await.output();
    let reply = allocate(&tenant, "grows", 250).await;
    assert!(
        !expect_out_of_memory(&reply).retryable,
        "an invocation that has started must not be retryable"
    );
    // A single record shows that the invocation was not retried.
    await_record(&tenant, "grows", &reply.request_id()).await;
    // The node now expects the larger size, so the next invocation waits for memory.
    let waiting = tokio::spawn(async move { allocate(&tenant, "grows", 250).await });
    while node.metric("orama_invocations_queued").await < 1.0 {
        assert!(!waiting.is_finished(), "{:?}", waiting.await);
    }
    hogs.release().await;
    waiting.await.unwrap().output();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_module_is_compiled_once_there_is_memory_for_it() {
    let limited = limited(LIMIT).await;
    let node = &limited.node;
    let tenant = node.tenant("deploys").await;
    let go = Deploy::new("go", &guests::go("echo"));
    let hogs = MemoryHogs::fill(node).await;
    let deploying = tokio::spawn({
        let tenant = tenant.clone();
        async move { tenant.deploy(go).await }
    });
    let reserved = async |consumer: &str| {
        let series = format!(r#"orama_memory_reserved_bytes{{of="{consumer}"}}"#);
        node.metric(&series).await
    };
    while reserved("bodies").await == 0.0 {
        assert!(
            !deploying.is_finished(),
            "the deploy did not wait for memory"
        );
    }
    // The module has been uploaded, but no compiler starts.
    for _ in 0..40 {
        assert_eq!(reserved("compilers").await, 0.0);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(
        !deploying.is_finished(),
        "the deploy did not wait for memory"
    );
    hogs.release().await;
    deploying.await.unwrap();
    tenant.invoke("go", "{}").await.output();
    limited.check();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_with_the_address_space_of_39_bits() {
    let limit = format!("--as={}", 512_u64 << 30);
    let node = Node::builder().wrapper(vec!["prlimit".into(), limit]);
    let node = node.start().await;
    let tenant = node.tenant("shop").await;
    tenant.deploy(Deploy::new("echo", &guests::echo())).await;
    assert_eq!(tenant.invoke("echo", "7").await.output(), b"7");
}
