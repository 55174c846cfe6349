//! The limits of `/tmp`. The differential test of Go compares its other behaviour with Linux.

use super::{END, Errno, Harness, OK};

const CREATE: u64 = 1;
const PATH: u32 = 1000;

impl Harness {
    fn put_path(&mut self, path: &str) -> u64 {
        let written = self
            .memory
            .write(&mut self.store, PATH as usize, path.as_bytes());
        written.unwrap();
        path.len() as u64
    }

    async fn create(&mut self, path: &str) -> Result<u64, Errno> {
        let len = self.put_path(path);
        let args = [3, 0, PATH.into(), len, CREATE, u32::MAX.into(), 0, 0, 0];
        match self.call("path_open", &args).await {
            OK => Ok(self.u32(0).into()),
            errno => Err(errno),
        }
    }
}

#[tokio::test]
async fn a_removed_file_counts_until_it_is_closed() {
    let mut h = Harness::new(b"").await;
    let quarter = u64::from(h.store.data().account.limit_mb()) << 18;
    let first = h.create("tmp/first").await.unwrap();
    assert_eq!(h.call("fd_filestat_set_size", &[first, quarter]).await, OK);
    let len = h.put_path("tmp/first");
    assert_eq!(h.call("path_unlink_file", &[3, PATH.into(), len]).await, OK);
    let second = h.create("tmp/second").await.unwrap();
    for size in [quarter, i64::MAX.cast_unsigned()] {
        let grown = h.call("fd_filestat_set_size", &[second, size]).await;
        assert_eq!(grown, Errno::NOSPC);
    }
    h.put_u32s(0, &[100, 1]);
    let far = h.call("fd_pwrite", &[second, 0, 1, u64::MAX, 64]).await;
    assert_eq!(far, Errno::NOSPC);
    assert_eq!(h.call("fd_close", &[first]).await, OK);
    assert_eq!(h.call("fd_filestat_set_size", &[second, quarter]).await, OK);
}

#[tokio::test]
async fn paths_and_open_files_are_limited() {
    let mut h = Harness::new(b"").await;
    for (path, errno) in [
        ("a".to_owned(), Errno::ROFS),
        ("tmp/../../a".to_owned(), Errno::ROFS),
        ("etc/a".to_owned(), Errno::NOENT),
        (format!("tmp/{}", "a".repeat(256)), Errno::NAMETOOLONG),
        ("./".repeat(END as usize / 4), Errno::NAMETOOLONG),
    ] {
        assert_eq!(h.create(&path).await, Err(errno));
    }
    for _ in 0..1000 {
        h.create("tmp/a").await.unwrap();
    }
    assert_eq!(h.create("tmp/a").await, Err(Errno::MFILE));
}
