//! Uses `/tmp`, its arguments and a TCP connection to the address in its input.

use std::error::Error;
use std::fs;
use std::io::{Read, Write};

use orama_fn::TcpStream;

fn main() {
    orama_fn::run(|input| -> Result<Vec<u8>, Box<dyn Error>> {
        fs::create_dir_all("/tmp/a/b")?;
        fs::write("/tmp/a/b/file", std::env::args().collect::<Vec<_>>().join(" "))?;
        fs::rename("/tmp/a/b", "/tmp/c")?;
        let mut stream = TcpStream::connect(std::str::from_utf8(&input)?)?;
        std::io::copy(&mut fs::File::open("/tmp/c/file")?, &mut stream)?;
        fs::remove_dir_all("/tmp/c")?;
        write!(stream, ", {} left", fs::read_dir("/tmp")?.count())?;
        stream.shutdown_write()?;
        let mut echoed = Vec::new();
        stream.read_to_end(&mut echoed)?;
        Ok(echoed)
    })
}
