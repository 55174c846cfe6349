//! Arguments, environment, exit, random numbers.

use orama_proto::SecretName;
use orama_proto::gather::Lookup;
use wasmtime::Caller;
use zeroize::Zeroizing;

use super::{Errno, to_errno};
use crate::runtime::Stop;
use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};
use crate::runtime::memory::{Slice, split};
use crate::runtime::slices;
use crate::runtime::waits::WaitKind;

pub(super) const TABLE: &[Import] = &[
    import!([no_effect, errno] args_get(argv: u32, buffer: u32) -> u32 = |c, argv, buffer| to_errno(put_list(c, args, argv, buffer))),
    import!([no_effect, errno] args_sizes_get(count: u32, size: u32) -> u32 = |c, count, size| to_errno(put_sizes(c, args, count, size))),
    import!([no_effect, errno] environ_get(list: u32, buffer: u32) -> u32 = |c, list, buffer| to_errno(put_list(c, environ, list, buffer))),
    import!([no_effect, errno] environ_sizes_get(count: u32, size: u32) -> u32 = environ_sizes),
    import!([no_effect, errno] proc_exit(code: u32) = exit),
    import!([no_effect, errno] proc_raise(signal: u32) -> u32 = |_, _| to_errno(Err(Errno::NOTSUP))),
    import!([no_effect, errno] async random_get(buffer: u32, len: u32) -> u32 = random_get),
    // Does nothing, because every guest yields at each tick anyway.
    import!([no_effect, errno] sched_yield() -> u32 = |_| to_errno(Ok::<_, Errno>(()))),
];

/// Random bytes that are generated before other tasks may run.
const RANDOM_CHUNK: u32 = 64 * 1024;

/// The first variable while a snapshot is taken. It signals that initialisation now runs once, and not in each call.
const SNAPSHOT_VARIABLE: &str = "ORAMA_SNAPSHOT";

/// The function's name, and its `args`.
fn args(guest: &Guest) -> Vec<String> {
    let mut args = vec![guest.function.name.to_string()];
    args.extend_from_slice(&guest.function.spec.options.args);
    args
}

/// The function's variables, if its module wants them. Older Go SDKs take any variable for the sign of a snapshot.
fn environ(guest: &Guest) -> Vec<String> {
    let mut entries = Vec::new();
    if guest.becomes_snapshot {
        entries.push(format!("{SNAPSHOT_VARIABLE}=1"));
    }
    if guest.wants_env {
        let variables = guest.function.spec.env_vars.iter();
        entries.extend(variables.map(|(name, value)| format!("{name}={value}")));
    }
    entries.extend(guest.listed_secrets.iter().cloned());
    entries
}

pub(crate) fn environ_sizes(
    caller: &mut Caller<'_, Guest>,
    count: u32,
    size: u32,
) -> Result<u32, wasmtime::Error> {
    to_errno(put_sizes(caller, environ, count, size))
}

/// What a name in the environment stands for.
pub(crate) enum Variable {
    Value(String),
    /// It depends on the namespace's secrets.
    Secret(Lookup),
    Unset,
}

/// Reads the name that a guest passes to `find_variable`. An empty one asks for the names of all secrets.
pub(crate) fn variable(
    caller: &mut Caller<'_, Guest>,
    name: Slice,
) -> Result<Variable, wasmtime::Error> {
    let (memory, guest) = split(caller);
    let name = memory.get(name).map_err(|_| outside_of_memory())?;
    Ok(match std::str::from_utf8(name) {
        Ok("") => Variable::Secret(Lookup::AllSecrets),
        Ok(SNAPSHOT_VARIABLE) if guest.becomes_snapshot => Variable::Value("1".into()),
        Ok(SNAPSHOT_VARIABLE) | Err(_) => Variable::Unset,
        Ok(name) => match (
            guest.function.spec.env_vars.get(name),
            SecretName::parse(name),
        ) {
            (Some(value), _) => Variable::Value(value.clone()),
            (None, Ok(name)) => Variable::Secret(Lookup::Secret(name)),
            (None, Err(_)) => Variable::Unset,
        },
    })
}

/// Writes the value of a variable if it fits, and returns the result of `find_variable`.
pub(crate) fn put_value(
    caller: &mut Caller<'_, Guest>,
    buffer: Slice,
    value: &[u8],
) -> Result<u32, wasmtime::Error> {
    if value.len() <= buffer.len as usize {
        let (mut memory, _) = split(caller);
        memory
            .write(buffer.ptr, value)
            .map_err(|_| outside_of_memory())?;
    }
    Ok(u32::try_from(value.len() + 1)?)
}

fn outside_of_memory() -> wasmtime::Error {
    wasmtime::Error::msg("find_variable got a pointer outside of the memory")
}

/// Why a variable cannot be passed through WASI, if it cannot.
pub(crate) fn variable_problem(name: &str, value: &str) -> Option<&'static str> {
    if name == SNAPSHOT_VARIABLE {
        Some("the platform sets it")
    } else if name.contains(['=', '\0']) {
        Some("its name contains `=` or a NUL character")
    } else {
        value
            .contains('\0')
            .then_some("its value contains a NUL character")
    }
}

/// The number of strings in a list, and their bytes with a NUL after each.
fn sizes(texts: &[String]) -> Result<(u32, u32), Errno> {
    let bytes: usize = texts.iter().map(|text| text.len() + 1).sum();
    let count = u32::try_from(texts.len()).map_err(|_| Errno::INVAL)?;
    Ok((count, u32::try_from(bytes).map_err(|_| Errno::INVAL)?))
}

/// Writes an `argv`-style list of NUL-terminated strings.
fn put_list(
    caller: &mut Caller<'_, Guest>,
    texts: fn(&Guest) -> Vec<String>,
    mut list: u32,
    mut buffer: u32,
) -> Result<(), Errno> {
    let (mut memory, guest) = split(caller);
    let texts = Zeroizing::new(texts(guest));
    let (count, bytes) = sizes(&texts)?;
    if count == 0 {
        return Ok(());
    }
    // Both ranges are checked before anything is written.
    memory.check(list, count * 4)?;
    memory.check(buffer, bytes)?;
    for text in texts.iter() {
        memory.put_u32(list, buffer)?;
        memory.write(buffer, text.as_bytes())?;
        list += 4;
        buffer += u32::try_from(text.len()).map_err(|_| Errno::INVAL)?;
        memory.write(buffer, &[0])?;
        buffer += 1;
    }
    Ok(())
}

fn put_sizes(
    caller: &mut Caller<'_, Guest>,
    texts: fn(&Guest) -> Vec<String>,
    count_ptr: u32,
    size_ptr: u32,
) -> Result<(), Errno> {
    let (mut memory, guest) = split(caller);
    let (count, size) = sizes(&Zeroizing::new(texts(guest)))?;
    memory.put_u32(count_ptr, count)?;
    Ok(memory.put_u32(size_ptr, size)?)
}

fn exit(_: &mut Caller<'_, Guest>, code: u32) -> Result<(), wasmtime::Error> {
    Err(Stop::Exit(code.cast_signed()).into())
}

async fn random_get(
    mut caller: Caller<'_, Guest>,
    buffer: u32,
    len: u32,
) -> Result<u32, wasmtime::Error> {
    let (memory, _) = split(&mut caller);
    if memory.check(buffer, len).is_err() {
        return to_errno(Err(Errno::FAULT));
    }
    let mut filled = 0;
    while filled < len {
        let chunk = RANDOM_CHUNK.min(len - filled);
        let (mut memory, _) = split(&mut caller);
        // The range was checked as a whole, and memory does not shrink.
        let Ok(bytes) = memory.slice_mut(buffer.wrapping_add(filled), chunk) else {
            return to_errno(Err(Errno::FAULT));
        };
        if getrandom::fill(bytes).is_err() {
            return to_errno(Err(Errno::IO));
        }
        filled += chunk;
        if filled < len {
            slices::wait_as(&mut caller, WaitKind::Other, tokio::task::yield_now()).await;
        }
    }
    to_errno(Ok::<_, Errno>(()))
}
