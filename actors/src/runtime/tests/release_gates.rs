//! No host function is added to an existing gate.

#[path = "../../../../proto/src/golden_gates.rs"]
mod golden_gates;

use std::sync::Arc;

use orama_proto::topology::Release;

use crate::outbound;
use crate::platform::HostServices;
use crate::runtime::import::{Imports, WASI};

#[test]
fn golden_gates_of_imports() {
    let host = HostServices::imports_without_node(Arc::new(outbound::tests::client()));
    let imports = Imports::new(host);
    let functions = ["env", WASI].into_iter().flat_map(|module| {
        let functions = imports.functions(module).unwrap().iter();
        functions.map(move |function| (format!("{module}.{}", function.name), function.since))
    });
    golden_gates::check("imports", functions);
}
