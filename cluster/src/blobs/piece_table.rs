//! The file of an archive of static assets that is stored in pieces.
//!
//! It has the blob's content id, a marker, and a row for each piece: its SHA-256, and where it ends in the blob as a
//! little-endian `u32`. Rows have one size, so a read finds its pieces by binary search.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::Path;

use orama_proto::ContentId;
use orama_proto::asset_pieces::{PIECES_MAX, Piece};

const ROW_BYTES: usize = 36;

fn header(cid: ContentId) -> Vec<u8> {
    format!("{cid}:pieces:").into_bytes()
}

pub(super) fn encode(cid: ContentId, pieces: &[Piece]) -> Vec<u8> {
    let mut bytes = header(cid);
    for piece in pieces {
        bytes.extend(piece.id.digest());
        bytes.extend((piece.range.end as u32).to_le_bytes());
    }
    bytes
}

fn parse_row(row: &[u8; ROW_BYTES]) -> (ContentId, u64) {
    let [digest @ .., a, b, c, d] = *row;
    (
        ContentId::from_digest(digest),
        u32::from_le_bytes([a, b, c, d]).into(),
    )
}

/// Damaged files yield wrong bytes or `NotFound`, and never more bytes than were asked for.
pub(super) struct PieceTable {
    file: File,
    start: u64,
    rows: usize,
}

impl PieceTable {
    /// `None` for a blob with another layout.
    pub(super) fn open(cid: ContentId, path: &Path) -> io::Result<Option<Self>> {
        let file = File::open(path)?;
        let expected = header(cid);
        let start = expected.len() as u64;
        let mut found = Vec::new();
        (&file).take(start).read_to_end(&mut found)?;
        let rows =
            (file.metadata()?.len().saturating_sub(start) as usize / ROW_BYTES).min(PIECES_MAX);
        Ok((found == expected && rows > 0).then_some(Self { file, start, rows }))
    }

    fn row(&self, index: usize) -> io::Result<(ContentId, u64)> {
        let mut row = [0; ROW_BYTES];
        self.file
            .read_exact_at(&mut row, self.start + (index * ROW_BYTES) as u64)?;
        Ok(parse_row(&row))
    }

    /// The size of the blob.
    pub(super) fn size(&self) -> io::Result<u64> {
        Ok(self.row(self.rows - 1)?.1)
    }

    /// Each piece with its size.
    pub(super) fn pieces(&self) -> io::Result<Vec<(ContentId, u64)>> {
        let mut rows = vec![[0; ROW_BYTES]; self.rows];
        self.file
            .read_exact_at(rows.as_flattened_mut(), self.start)?;
        let mut start = 0;
        let pieces = rows.iter().map(parse_row);
        Ok(pieces
            .map(|(id, end)| (id, end.saturating_sub(std::mem::replace(&mut start, end))))
            .collect())
    }

    /// Fails with `NotFound` if a piece is missing.
    pub(super) fn check_complete(&self, shared_dir: &Path) -> io::Result<()> {
        for (id, _) in self.pieces()? {
            if !shared_dir.join(id.to_string()).metadata()?.is_file() {
                return Err(ErrorKind::NotFound.into());
            }
        }
        Ok(())
    }

    /// The row of the piece that has the byte at `offset`, and where that piece starts.
    fn find(&self, offset: u64) -> io::Result<(usize, u64)> {
        let mut candidates = 0..self.rows;
        let mut start = 0;
        while !candidates.is_empty() {
            let middle = candidates.start.midpoint(candidates.end);
            let (_, end) = self.row(middle)?;
            if end <= offset {
                candidates.start = middle + 1;
                start = end;
            } else {
                candidates.end = middle;
            }
        }
        Ok((candidates.start, start))
    }

    /// Up to `len` bytes of the blob.
    pub(super) fn read(&self, shared_dir: &Path, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let len = len.min(self.size()?.saturating_sub(offset) as usize);
        let mut bytes = Vec::with_capacity(len);
        let (mut index, mut start) = self.find(offset)?;
        while bytes.len() < len && index < self.rows {
            let (id, end) = self.row(index)?;
            let mut piece = File::open(shared_dir.join(id.to_string()))?;
            // A table with a wrong position would pass a check of the whole blob, and still spoil its ranges.
            if Some(piece.metadata()?.len()) != end.checked_sub(start) {
                break;
            }
            piece.seek(SeekFrom::Start(offset.saturating_sub(start)))?;
            piece
                .take((len - bytes.len()) as u64)
                .read_to_end(&mut bytes)?;
            start = end;
            index += 1;
        }
        Ok(bytes)
    }
}
