//! Stubs for host functions of Orama Network that this platform does not support: WebRTC, capability tokens, device
//! attestation and device approval. A module that imports them can be deployed and run. Calling a stub returns 0 and
//! fails with `UNSUPPORTED`.

use orama_proto::host_error::{HostError, HostErrorCode};
use wasmtime::Caller;

use super::last_error::fail;
use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};
use crate::runtime::memory::Slice;

macro_rules! not_offered {
    ($($name:ident($($arg:ident: $ty:ident),*) -> $result:ident;)*) => {
        $(
            fn $name(caller: &mut Caller<'_, Guest>, $(_: $ty),*) -> $result {
                let error = HostError::new(HostErrorCode::Unsupported, "not offered by this platform");
                fail(caller, stringify!($name), error);
                0
            }
        )*
        pub(crate) const FAMILY: &[Import] = &[$(import!([no_effect, last_error] $name($($arg: $ty),*) -> $result = $name)),*];
    };
}

not_offered! {
    get_caller_device_id() -> u64;
    get_caller_device_state() -> u64;
    get_caller_attestation() -> u64;
    get_caller_attestation_verdict() -> u64;
    approve_device(subject: Slice, device: Slice) -> u32;
    deny_device(subject: Slice, device: Slice) -> u32;
    deny_device_with_evidence(subject: Slice, device: Slice, evidence: Slice) -> u32;
    get_caller_capability() -> u64;
    capability_mint(resource: Slice, seconds: i64) -> u64;
    capability_revoke(token: Slice) -> u32;
    push_send_topic(topic: Slice, message: Slice) -> u64;
    storage_fetch_cap_mint(cid: Slice, count: u32, seconds: i64) -> u64;
    turn_credentials() -> u64;
    webrtc_admit(room: Slice, user: Slice, device: Slice, seconds: i64) -> u64;
    webrtc_admit_with_mutes(room: Slice, user: Slice, device: Slice, seconds: i64, muted: u32, video_muted: u32) -> u64;
    webrtc_admission(room: Slice, user: Slice, device: Slice) -> u64;
    webrtc_kick(room: Slice, user: Slice) -> u32;
    webrtc_kick_device(room: Slice, user: Slice, device: Slice) -> u32;
    webrtc_mute(room: Slice, user: Slice, muted: u32) -> u32;
    webrtc_mute_video(room: Slice, user: Slice, muted: u32) -> u32;
}
