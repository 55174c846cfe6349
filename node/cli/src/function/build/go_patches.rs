//! The changes to Go's standard library. They use its private names, so a new release of Go may need new ones.

use std::collections::BTreeMap;
use std::fs;

use super::go_packages::Package;
use crate::error::{CliError, Result};

/// The name of a function of `secrets.go.txt` in a module.
pub(super) const LOOKS_UP_SECRETS: &str = "syscall.platformLookUp\0";
/// The same for `round_trip.go.txt`.
pub(super) const CHOOSES_TRANSPORT: &str = "net/http.(*Transport).platformRoundTrip\0";
/// The same for `sockets.go.txt`.
pub(super) const HAS_SOCKETS: &str = "net.platformAwait\0";

pub(super) struct Patch {
    pub(super) package: &'static str,
    /// A file that the package gets.
    added: Option<&'static str>,
    /// Texts that the package must have, each with its replacement.
    edits: &'static [(&'static str, &'static str)],
}

pub(super) const PATCHES: [Patch; 6] = [
    Patch {
        package: "runtime",
        added: Some(include_str!("go_overlay/scheduler.go.txt")),
        edits: &[
            (
                "\tnewg.parentGoid = callergp.goid\n",
                "\tnewg.parentGoid, newg.racectx, newg.sigcode0, newg.sigpc = callergp.goid, callergp.racectx, 0, 0\n",
            ),
            (
                "traceReason traceBlockReason, traceskip int) {\n\tif reason != waitReasonSleep {\n",
                "traceReason traceBlockReason, traceskip int) { platformPark(reason)\n\tif reason != waitReasonSleep {\n",
            ),
            (
                "\ntype timer struct {\n",
                "\ntype timer struct { platformOwner uintptr\n",
            ),
            (
                "arg any, seq uintptr) bool {\n",
                "arg any, seq uintptr) bool { t.platformOwner = getg().racectx\n",
            ),
            (
                "\tf := t.f\n",
                "\tf := t.f; getg().racectx = t.platformOwner\n",
            ),
            (
                "\nfunc send(c *hchan, sg *sudog, ep unsafe.Pointer, unlockf func(), skip int) {\n",
                "\nfunc send(c *hchan, sg *sudog, ep unsafe.Pointer, unlockf func(), skip int) { platformLend(c, getg(), sg.g)\n",
            ),
            (
                "\nfunc recv(c *hchan, sg *sudog, ep unsafe.Pointer, unlockf func(), skip int) {\n",
                "\nfunc recv(c *hchan, sg *sudog, ep unsafe.Pointer, unlockf func(), skip int) { platformTake(c, sg.g)\n",
            ),
            (
                "\tclosed   uint32\n",
                "\tclosed   uint32; platformIsQueue bool; platformQueued int; platformReceiver uint64\n",
            ),
            (
                "\tc.dataqsiz = uint(size)\n",
                "\tc.dataqsiz = uint(size); c.platformIsQueue = getg().racectx == 0 && elem.Size_ > 0\n",
            ),
            (
                "block bool) (selected, received bool) {\n\t// raceenabled",
                "block bool) (selected, received bool) { platformNoteReceiver(c)\n\t// raceenabled",
            ),
            (
                "\tsg = c.sendq.dequeue()\n",
                "\tsg = c.sendq.dequeue(); platformNoteReceiver(c)\n",
            ),
            ("\tc.qcount++\n", "\tc.qcount++; platformEnqueue(c)\n"),
            ("\tc.qcount--\n", "\tc.qcount--; platformDequeue(c)\n"),
        ],
    },
    Patch {
        package: "syscall",
        added: Some(include_str!("go_overlay/secrets.go.txt")),
        edits: &[
            ("\nfunc Getenv(", "\nfunc copiedGetenv("),
            ("\nfunc Unsetenv(", "\nfunc copiedUnsetenv("),
            ("\nfunc Clearenv(", "\nfunc copiedClearenv("),
            ("\nfunc Environ(", "\nfunc copiedEnviron("),
        ],
    },
    // No signal ever arrives, and waiting for one would spin.
    Patch {
        package: "os/signal",
        added: None,
        edits: &[
            ("\twatchSignalLoop = loop\n", ""),
            ("\tsignalWaitUntilIdle()\n", ""),
        ],
    },
    Patch {
        package: "net",
        added: Some(include_str!("go_overlay/sockets.go.txt")),
        edits: &[
            ("\nfunc socket(", "\nfunc socketOfGo("),
            ("*Resolver) lookupIP(", "*Resolver) lookupIPOfGo("),
            ("*Resolver) lookupHost(", "*Resolver) lookupHostOfGo("),
            ("= fd.pfd.Write(", "= fd.platformWrite("),
            ("= fd.pfd.Shutdown(", "= fd.platformShutdown("),
            (
                "\treturn syscall.ENOPROTOOPT\n",
                "\treturn platformAcceptOption(syscall.ENOPROTOOPT)\n",
            ),
        ],
    },
    Patch {
        package: "crypto/x509",
        added: Some(include_str!("go_overlay/certificates.go.txt")),
        edits: &[("\nfunc loadSystemRoots(", "\nfunc loadSystemRootsOfGo(")],
    },
    Patch {
        package: "net/http",
        added: Some(include_str!("go_overlay/round_trip.go.txt")),
        edits: &[
            (
                "\treturn t.roundTrip(req)\n",
                "\treturn t.platformRoundTrip(req)\n",
            ),
            ("t.Proxy(treq.Request)", "t.platformProxy(treq.Request)"),
        ],
    },
];

impl Patch {
    /// The files of the package that are new or changed, by their names.
    pub(super) fn files<'a>(&self, package: &'a Package) -> Result<BTreeMap<&'a str, String>> {
        let mut changed = BTreeMap::new();
        changed.extend(self.added.map(|source| ("orama_added.go", source.into())));
        let mut missing = self.edits.to_vec();
        for name in &package.files {
            let path = package.dir.join(name);
            let mut source =
                fs::read_to_string(&path).map_err(CliError::file("cannot read", &path))?;
            for (text, replacement) in self.edits {
                if source.contains(text) {
                    source = source.replace(text, replacement);
                    missing.retain(|(other, _)| other != text);
                    changed.insert(name.as_str(), source.clone());
                }
            }
        }
        if missing.is_empty() {
            Ok(changed)
        } else {
            Err(unsupported_release())
        }
    }
}

pub(super) fn unsupported_release() -> CliError {
    CliError::Toolchain {
        message: "this release of Go has a standard library that orama cannot adapt; Go 1.24 to 1.27 work".into(),
        hint: "set ORAMA_GO to the `go` of one of those, check `toolchain` in go.mod, or update orama".into(),
    }
}
