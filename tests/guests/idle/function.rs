//! Numbers its frames, or the words of its input. For a number, it keeps a block of that size.

use std::error::Error;

#[derive(Default)]
struct Counter {
    client: String,
    frames: usize,
    blocks: [Vec<u8>; 4],
}

impl Counter {
    fn step(&mut self, data: &str) -> String {
        self.frames += 1;
        let mut block = vec![0; data.parse().unwrap_or(0)];
        for (at, byte) in block.iter_mut().enumerate().step_by(997) {
            *byte = (self.frames + at) as u8;
        }
        self.blocks[self.frames % 4] = std::hint::black_box(block);
        format!("{}: {data}", self.frames)
    }
}

impl orama_fn::Socket for Counter {
    fn open(client: &str) -> Result<Self, String> {
        Ok(Self {
            client: client.into(),
            ..Self::default()
        })
    }

    fn handle(&mut self, frame: Vec<u8>) -> Result<(), Box<dyn Error>> {
        let reply = self.step(&String::from_utf8(frame)?);
        Ok(orama_fn::send(&self.client, reply)?)
    }
}

orama_fn::socket!(Counter);

pub fn main() {
    let mut counter = Counter::default();
    let input = std::io::read_to_string(std::io::stdin()).unwrap();
    for word in input.split_whitespace() {
        println!("{}", counter.step(word));
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
}
