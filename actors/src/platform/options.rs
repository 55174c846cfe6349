//! The options of the platform, and its startup errors.

use std::time::Duration;

use zeroize::Zeroizing;

#[derive(Clone)]
pub struct PlatformOptions {
    pub node_name: String,
    /// The directory for compiled modules.
    pub compiled_dir: std::path::PathBuf,
    /// The directory for the files of the namespaces.
    pub files_dir: std::path::PathBuf,
    pub compiler: crate::runtime::Compiler,
    pub share_compiled_code: bool,
    /// The master keys, as [`crate::secrets::MasterKeys::parse`] reads them.
    pub master_keys: crate::secrets::MasterKeys,
    /// The bearer token of the administrative API.
    pub admin_token: Zeroizing<String>,
    /// Guests that may run at once on this node.
    pub max_running: usize,
    /// Guests of one namespace that may run at once on this node.
    pub max_running_per_namespace: usize,
    /// The maximum number of a namespace's invocations that wait for a slot.
    pub max_queued_per_namespace: usize,
    /// How long an invocation waits for a slot.
    pub max_queue_wait: Duration,
    /// The longest time of an HTTP request that may pass its function's timeout.
    pub max_request_duration: Duration,
    pub cpu: crate::admission::cpu::CpuOptions,
    /// The memory that functions, compilers and the bodies of requests share, in bytes.
    pub memory: u64,
    /// The part of it that the bodies of requests may take together.
    pub body_memory_bytes: usize,
    /// The memory that stays resident for reuse by later instances, in bytes.
    pub warm_memory: u64,
    /// The memory for loaded modules, in bytes.
    pub module_memory: u64,
    /// The size limit of a namespace's database, counted in pages of 4 KiB.
    pub database_max_bytes: u64,
    /// The size limit of the versions, secrets and triggers of a namespace.
    pub metadata_max_bytes: u64,
    /// The size limit of all files of a namespace.
    pub storage_max_bytes: u64,
    /// Addresses that functions may reach besides the public Internet.
    pub egress_allow: Vec<crate::outbound::AllowRule>,
    pub egress_proxy: Option<crate::outbound::Proxy>,
    pub tcp_ports: crate::outbound::TcpPorts,
    /// Push services for namespaces that have none of their own.
    pub push: crate::push::PushDefaults,
    /// How long the records of invocations are kept.
    pub log_retention: Duration,
    pub telemetry: crate::instrumentation::telemetry::TelemetryOptions,
}

impl PlatformOptions {
    /// The concurrency slots that one namespace can get.
    pub(super) fn namespace_slots(&self) -> usize {
        self.max_running_per_namespace.min(self.max_running)
    }

    pub(super) fn check(&self) -> Result<(), StartError> {
        for (name, value) in [
            ("max_running", self.max_running),
            ("max_running_per_namespace", self.max_running_per_namespace),
        ] {
            if value == 0 {
                return Err(StartError::Other(format!("{name} must be at least 1")));
            }
        }
        Ok(())
    }
}

/// The platform cannot start. The text is for the operator.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Runtime(#[from] crate::runtime::RuntimeError),
    #[error(transparent)]
    Vault(#[from] crate::secrets::vault::VaultError),
    #[error("{0}")]
    Other(String),
}
