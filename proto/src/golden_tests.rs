//! Tests that the formats of commands and messages do not change.

mod backup;
mod commands;
mod credentials;
mod invocations;
mod messages;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::golden::Golden;
use crate::{ClientId, FunctionName, Namespace, NodeId, record};

fn check_record<T: Serialize + DeserializeOwned>(
    golden: &mut Golden,
    sample: &str,
    version: u8,
    value: &T,
) {
    let written = record::encode(version, value).unwrap();
    golden.holds(sample, &written, |bytes| {
        record::encode(version, &record::decode::<T>(version, bytes).unwrap()).unwrap()
    });
}

fn namespace() -> Namespace {
    Namespace::parse("acme").unwrap()
}

fn cpu_load() -> crate::load::CpuLoad {
    crate::load::CpuLoad {
        work_us: 70_000,
        millicores: 350,
        utilization_percent: 90,
    }
}

fn client() -> ClientId {
    ClientId {
        node: NodeId(1),
        start: 2,
        number: 3,
    }
}

fn function() -> FunctionName {
    FunctionName::parse("hello").unwrap()
}
