//! Checked access of host functions to a guest's linear memory.

use wasmtime::{Caller, Extern};

use super::guest::Guest;

/// A range lies outside of the guest's memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Fault;

/// A string or byte argument of a host function. The guest passes it as two numbers, which are not checked yet.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Slice {
    pub(crate) ptr: u32,
    pub(crate) len: u32,
}

impl Slice {
    pub(crate) const EMPTY: Self = Self { ptr: 0, len: 0 };
}

/// The memory of the calling instance.
pub(crate) struct GuestMemory<'a>(&'a mut [u8]);

impl GuestMemory<'_> {
    /// The bytes of an argument.
    pub(crate) fn get(&self, slice: Slice) -> Result<&[u8], Fault> {
        self.read(slice.ptr, slice.len)
    }
    /// The bytes at `ptr`.
    pub(crate) fn read(&self, ptr: u32, len: u32) -> Result<&[u8], Fault> {
        let (start, end) = range(ptr, len);
        self.0.get(start..end).ok_or(Fault)
    }
    /// The bytes at `ptr`, to be written.
    pub(crate) fn slice_mut(&mut self, ptr: u32, len: u32) -> Result<&mut [u8], Fault> {
        let (start, end) = range(ptr, len);
        self.0.get_mut(start..end).ok_or(Fault)
    }
    /// Copies `bytes` to `ptr`.
    pub(crate) fn write(&mut self, ptr: u32, bytes: &[u8]) -> Result<(), Fault> {
        let len = u32::try_from(bytes.len()).map_err(|_| Fault)?;
        self.slice_mut(ptr, len)?.copy_from_slice(bytes);
        Ok(())
    }
    /// Whether a range is within the memory.
    pub(crate) fn check(&self, ptr: u32, len: u32) -> Result<(), Fault> {
        self.read(ptr, len).map(drop)
    }
    pub(crate) fn u8(&self, ptr: u32) -> Result<u8, Fault> {
        self.array::<1>(ptr).map(|[byte]| byte)
    }
    pub(crate) fn u16(&self, ptr: u32) -> Result<u16, Fault> {
        self.array(ptr).map(u16::from_le_bytes)
    }
    pub(crate) fn u32(&self, ptr: u32) -> Result<u32, Fault> {
        self.array(ptr).map(u32::from_le_bytes)
    }
    pub(crate) fn u64(&self, ptr: u32) -> Result<u64, Fault> {
        self.array(ptr).map(u64::from_le_bytes)
    }
    pub(crate) fn put_u32(&mut self, ptr: u32, value: u32) -> Result<(), Fault> {
        self.write(ptr, &value.to_le_bytes())
    }
    pub(crate) fn put_u64(&mut self, ptr: u32, value: u64) -> Result<(), Fault> {
        self.write(ptr, &value.to_le_bytes())
    }

    fn array<const N: usize>(&self, ptr: u32) -> Result<[u8; N], Fault> {
        let start = ptr as usize;
        let bytes = self.0.get(start..start + N).ok_or(Fault)?;
        <[u8; N]>::try_from(bytes).map_err(|_| Fault)
    }
}

/// Start and end offsets. The sum cannot overflow, because only 64-bit targets are supported.
fn range(ptr: u32, len: u32) -> (usize, usize) {
    (ptr as usize, ptr as usize + len as usize)
}

/// Adds an offset to a pointer, within a guest's address space.
pub(crate) fn offset(ptr: u32, offset: u32) -> Result<u32, Fault> {
    ptr.checked_add(offset).ok_or(Fault)
}

/// Splits the calling guest into its memory and its data, which can then be used together.
pub(crate) fn split<'a>(caller: &'a mut Caller<'_, Guest>) -> (GuestMemory<'a>, &'a mut Guest) {
    let memory = match caller.data().memory {
        Some(memory) => memory,
        // The memory is not cached yet when a start function calls the host during instantiation.
        None => match caller.get_export("memory") {
            Some(Extern::Memory(memory)) => memory,
            // Validation demands the export; without memory every range faults.
            _ => return (GuestMemory(&mut []), caller.data_mut()),
        },
    };
    let (bytes, guest) = memory.data_and_store_mut(caller);
    guest.memory = Some(memory);
    (GuestMemory(bytes), guest)
}
