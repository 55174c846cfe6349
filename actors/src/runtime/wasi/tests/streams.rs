//! The standard streams as descriptors.

use super::*;
use crate::runtime::{HttpExchange, RequestBody};

#[tokio::test]
async fn fd_read_fills_buffers_and_checks_bounds() {
    let mut h = Harness::new(b"hello world").await;
    h.put_u32s(0, &[100, 3, 200, 0, 300, 4]);
    // A failed read consumes no input.
    let end = u64::from(END);
    assert_eq!(h.call("fd_read", &[0, 0, 3, end - 3]).await, Errno::FAULT);
    assert_eq!(h.call("fd_read", &[0, end - 8, 2, 64]).await, Errno::FAULT);
    assert_eq!(
        h.call("fd_read", &[0, u64::from(u32::MAX) - 7, 2, 64])
            .await,
        Errno::FAULT
    );
    h.put_u32s(400, &[100, 3, END - 1, 2]);
    assert_eq!(h.call("fd_read", &[0, 400, 2, 64]).await, Errno::FAULT);
    h.put_u32s(400, &[u32::MAX, u32::MAX]);
    assert_eq!(h.call("fd_read", &[0, 400, 1, 64]).await, Errno::FAULT);
    assert_eq!(h.call("fd_read", &[0, 0, 1025, 64]).await, Errno::INVAL);

    assert_eq!(h.call("fd_read", &[0, 0, 3, 64]).await, OK);
    assert_eq!(
        (h.u32(64), h.bytes(100, 3), h.bytes(300, 4)),
        (7, b"hel".to_vec(), b"lo w".to_vec())
    );
    assert_eq!(h.call("fd_read", &[0, 0, 0, 64]).await, OK);
    assert_eq!(h.u32(64), 0);
    assert_eq!(h.call("fd_read", &[0, 0, 3, 64]).await, OK);
    assert_eq!(
        (h.u32(64), h.bytes(100, 3), h.bytes(300, 1)),
        (4, b"orl".to_vec(), b"d".to_vec())
    );
    for _ in 0..2 {
        assert_eq!(h.call("fd_read", &[0, 0, 3, 64]).await, OK);
        assert_eq!(h.u32(64), 0, "end of input");
    }
    for fd in [1, 2, 4, u64::from(u32::MAX)] {
        assert_eq!(h.call("fd_read", &[fd, 0, 3, 64]).await, Errno::BADF);
    }
}

#[tokio::test]
async fn read_that_overwrites_its_iovecs_stays_in_bounds() {
    // The first buffer overwrites the second entry with an out-of-bounds range.
    let mut input = (END - 2).to_le_bytes().to_vec();
    input.extend(1000u32.to_le_bytes());
    input.extend([7; 20]);
    let mut h = Harness::new(&input).await;
    h.put_u32s(0, &[8, 8, 500, 4]);
    assert_eq!(h.call("fd_read", &[0, 0, 2, 64]).await, Errno::FAULT);
}

#[tokio::test]
async fn fd_write_gathers_buffers_and_checks_bounds() {
    let mut h = Harness::new(b"").await;
    h.put(100, b"hello world\nrest");
    h.put_u32s(0, &[100, 5, 0, 0, 105, 7]);
    let end = u64::from(END);
    assert_eq!(h.call("fd_write", &[1, 0, 3, end - 3]).await, Errno::FAULT);
    assert_eq!(h.call("fd_write", &[1, end - 8, 2, 64]).await, Errno::FAULT);
    assert_eq!(h.call("fd_write", &[1, 0, 1025, 64]).await, Errno::INVAL);
    h.put_u32s(400, &[100, 3, END - 1, 2]);
    for fd in [1, 2] {
        assert_eq!(h.call("fd_write", &[fd, 400, 2, 64]).await, Errno::FAULT);
    }
    assert_eq!(h.stdout(), b"");
    assert_eq!(h.call("fd_write", &[1, 0, 3, 64]).await, OK);
    assert_eq!((h.u32(64), h.stdout()), (12, &b"hello world\n"[..]));
    assert_eq!(h.call("fd_write", &[2, 0, 3, 64]).await, OK);
    assert_eq!(h.store.data().log.lines[0].message, "hello world");
    for fd in [0, 4, u64::from(u32::MAX)] {
        assert_eq!(h.call("fd_write", &[fd, 0, 3, 64]).await, Errno::BADF);
    }
    // Writing the whole memory 1,024 times exceeds the output limit.
    for i in 0..1024 {
        h.put_u32s(8192 + i * 8, &[0, END]);
    }
    assert_eq!(h.call("fd_write", &[2, 8192, 1024, 64]).await, OK);
    assert_eq!(h.u32(64), 1 << 20, "stderr is written in chunks");
    assert_eq!(
        h.try_call("fd_write", &[1, 8192, 1024, 64]).await,
        Err(Stop::OutputTooLarge)
    );
}

#[tokio::test]
async fn standard_streams_behave_like_pipes() {
    let mut h = Harness::new(b"").await;
    const READ: u64 = 1 << 1;
    const WRITE: u64 = 1 << 6;
    const SEEK_AND_TELL: u64 = 1 << 2 | 1 << 5;
    for (fd, has, lacks) in [(0, READ, WRITE), (1, WRITE, READ), (2, WRITE, READ)] {
        h.put(0, &[0xff; 24]);
        assert_eq!(h.call("fd_fdstat_get", &[fd, 0]).await, OK);
        assert_eq!(h.u64(0), 0, "type unknown, no flags");
        let rights = h.u64(8);
        assert!(
            rights & has != 0 && rights & (lacks | SEEK_AND_TELL) == 0,
            "{rights:b}"
        );
        assert_eq!(h.u64(16), 0);
        h.put(0, &[0xff; 64]);
        assert_eq!(h.call("fd_filestat_get", &[fd, 0]).await, OK);
        assert_eq!(h.bytes(0, 64), [0; 64]);
        for flags in [0, 1, 4, 0x1f] {
            assert_eq!(h.call("fd_fdstat_set_flags", &[fd, flags]).await, OK);
        }
        assert_eq!(
            h.call("fd_fdstat_set_flags", &[fd, 0x20]).await,
            Errno::INVAL
        );
        assert_eq!(h.call("fd_seek", &[fd, 0, 0, 0]).await, Errno::SPIPE);
        assert_eq!(h.call("fd_seek", &[fd, 0, 3, 0]).await, Errno::INVAL);
        assert_eq!(h.call("fd_tell", &[fd, 0]).await, Errno::SPIPE);
        for at in [END - 23, u32::MAX] {
            assert_eq!(
                h.call("fd_fdstat_get", &[fd, at.into()]).await,
                Errno::FAULT
            );
            assert_eq!(
                h.call("fd_filestat_get", &[fd, at.into()]).await,
                Errno::FAULT
            );
        }
    }
    for fd in [0, 1, 2, 4, u64::from(u32::MAX)] {
        assert_eq!(h.call("fd_prestat_get", &[fd, 0]).await, Errno::BADF);
        assert_eq!(
            h.call("fd_prestat_dir_name", &[fd, 0, 0]).await,
            Errno::BADF
        );
    }
    for fd in [4, u64::from(u32::MAX)] {
        assert_eq!(h.call("fd_fdstat_get", &[fd, 0]).await, Errno::BADF);
        assert_eq!(h.call("fd_filestat_get", &[fd, 0]).await, Errno::BADF);
        assert_eq!(h.call("fd_fdstat_set_flags", &[fd, 0]).await, Errno::BADF);
        assert_eq!(h.call("fd_seek", &[fd, 0, 0, 0]).await, Errno::BADF);
        assert_eq!(h.call("fd_tell", &[fd, 0]).await, Errno::BADF);
        assert_eq!(h.call("fd_close", &[fd]).await, Errno::BADF);
    }
    assert_eq!(h.call("fd_close", &[1]).await, OK);
    assert_eq!(h.call("fd_close", &[1]).await, Errno::BADF);
    assert_eq!(h.call("fd_write", &[1, 0, 0, 64]).await, Errno::BADF);
    assert_eq!(h.call("fd_write", &[2, 0, 0, 64]).await, OK);
}

/// A guest whose stdin is a streamed body.
async fn streamed(beginning: &[u8]) -> (Harness, Arc<RequestBody>) {
    let mut h = Harness::new(b"").await;
    let body = RequestBody::new(beginning.to_vec(), None);
    let http = HttpExchange::with(None, Some(Arc::clone(&body)), false);
    h.store.data_mut().http_request = Some(http);
    h.put_u32s(0, &[100, 3, 200, 4]);
    (h, body)
}

#[tokio::test]
async fn blocking_read_of_a_streamed_body_fills_its_buffers_or_stops_the_guest() {
    let (mut h, body) = streamed(b"he").await;
    assert_eq!(h.call("fd_fdstat_get", &[0, 300]).await, OK);
    assert_eq!(h.bytes(300, 3), [6, 0, 0]);
    let client = async {
        for part in [b"llo", b" wo"] {
            tokio::task::yield_now().await;
            body.write(part).await;
        }
    };
    let (errno, ()) = tokio::join!(h.call("fd_read", &[0, 0, 2, 64]), client);
    assert_eq!((errno, h.u32(64)), (OK, 7));
    assert_eq!([h.bytes(100, 3), h.bytes(200, 4)].concat(), b"hello w");

    let client = async {
        tokio::task::yield_now().await;
        body.close();
    };
    let (result, ()) = tokio::join!(h.try_call("fd_read", &[0, 0, 2, 64]), client);
    assert_eq!(result, Err(Stop::RequestBody));
}

#[tokio::test]
async fn nonblocking_read_of_a_streamed_body_tells_a_failure_from_the_end() {
    for is_complete in [true, false] {
        let (mut h, body) = streamed(b"he").await;
        assert_eq!(h.call("fd_fdstat_set_flags", &[0, 4]).await, OK);
        assert_eq!(h.call("fd_fdstat_get", &[0, 300]).await, OK);
        assert_eq!(h.bytes(300, 3), [6, 0, 4]);
        assert_eq!(h.call("fd_read", &[0, 0, 2, 64]).await, OK);
        assert_eq!(h.u32(64), 2);
        assert_eq!(h.call("fd_read", &[0, 0, 2, 64]).await, Errno::AGAIN);

        // A subscription to reading descriptor 0.
        h.put(408, &[1]);
        let client = async {
            tokio::task::yield_now().await;
            if is_complete {
                body.end(Ok(()));
            }
            body.close();
        };
        let (errno, ()) = tokio::join!(h.call("poll_oneoff", &[400, 500, 1, 64]), client);
        assert_eq!((errno, h.u32(64), h.bytes(508, 2)), (OK, 1, vec![0, 0]));
        let errno = h.call("fd_read", &[0, 0, 2, 64]).await;
        if is_complete {
            assert_eq!((errno, h.u32(64)), (OK, 0));
        } else {
            assert_eq!(errno, Errno::IO);
        }
    }
}
