//! Dumps full-text tables as INSERTs, because tenants may not write their shadow tables.
//!
//! A contentless table, or a table whose content is a view, has no readable text and is dumped from its index. Each
//! value is then a token list, which our FTS5 indexes without tokenizing it again (`fts5_hooks.c`).

use rusqlite::Connection;
use rusqlite::types::ValueRef;

use orama_proto::sql::{SqlValue, quote_identifier};

use super::chunks::ChunkTable;
use super::row::{self, Cell};
use super::schema::{Table, columns};
use super::{Dump, DumpError, DumpStatement, plain};
use crate::authorizer::SEARCH_MODULES;
use crate::tokens::{Token, Tokens, in_name};

/// The beginning of a token list. Its separator follows.
const TOKEN_LIST: &[u8] = b"\x1d\x1c";
/// Candidate separators for a token list. The first byte that occurs in no token is used.
const SEPARATORS: &[u8] = b" |~^\x01\x02\x03\x04\xff";
/// How many documents without tokens one statement inserts, and a cap on the count that an untrusted file claims.
const EMPTY_PER_STATEMENT: i64 = 1000;
const EMPTY_MAX: i64 = 100_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Content {
    /// In the shadow table `_content`.
    Own,
    External,
    Missing,
    /// Only the UNINDEXED columns are in `_content`.
    Unindexed,
}

/// An `fts5` or `fts5vocab` table.
pub(super) struct SearchTable {
    table: Table,
    /// `None` for `fts5vocab`, which stores nothing.
    content: Option<Content>,
    has_sizes: bool,
    is_trigram: bool,
    /// The first indexed column. It gets all tokens if the index does not record their columns.
    first_indexed: usize,
}

/// The module of a CREATE VIRTUAL TABLE, if it is supported, and the tokens of its arguments.
fn module(sql: &str) -> Option<(&'static str, Vec<Token<'_>>)> {
    let mut tokens = Tokens(sql.as_bytes()).skip_while(|token| !token.is(b"using"));
    let name = tokens.nth(1)?;
    let mut known = SEARCH_MODULES.into_iter();
    let module = known.find(|known| name.name() == Some(known.as_bytes()))?;
    let is_inside = |token: &Token<'_>| !matches!(token, Token::Other(b')'));
    Some((module, tokens.skip(1).take_while(is_inside).collect()))
}

/// Whether a CREATE VIRTUAL TABLE uses `fts5` or `fts5vocab`.
pub fn is_search_table(sql: &str) -> bool {
    module(sql).is_some()
}

/// Whether a statement has a form in which an import inserts documents: as values, or with `--replace` from its staging
/// table. Part of the replicated rules.
pub(crate) fn inserts_document(sql: &str) -> bool {
    let mut tokens = Tokens(sql.as_bytes());
    let is = |token: Option<Token<'_>>, word: &[u8]| token.is_some_and(|token| token.is(word));
    let is_staging_table = |table: Token<'_>| {
        table
            .name()
            .is_some_and(|it| it.starts_with(b"orama_import_"))
    };
    is(tokens.next(), b"insert")
        && is(tokens.nth(3), b"rowid")
        && tokens.any(|token| matches!(token, Token::Other(b')')))
        && (is(tokens.next(), b"values") || tokens.nth(2).is_some_and(is_staging_table))
}

/// The table or view that `content=` names in a CREATE VIRTUAL TABLE.
pub fn external_content(sql: &str) -> Option<String> {
    let mut tokens = Tokens(sql.as_bytes());
    let mut is_option = false;
    loop {
        let token = tokens.next()?;
        if is_option && matches!(token, Token::Other(b'=')) {
            break;
        }
        is_option = matches!(&token, Token::Word(word) if b"content".starts_with(word));
    }
    // Unlike SQL, FTS5 takes any unquoted word for a name, even a number.
    let value = tokens.0.trim_ascii_start();
    let word = value.split(|byte| !in_name(*byte)).next()?;
    let token = Tokens(value).next()?;
    let name = if word.is_empty() { token.name()? } else { word };
    (!name.is_empty()).then(|| String::from_utf8_lossy(name).into_owned())
}

impl SearchTable {
    pub(super) fn read(conn: &Connection, name: String, sql: &str) -> Result<Self, DumpError> {
        let Some((module, tokens)) = module(sql) else {
            return Err(DumpError::Unsupported(format!(
                "{name} is a virtual table: only fts5 and fts5vocab are supported"
            )));
        };
        let mut content = Content::Own;
        let mut keeps_unindexed = false;
        let mut indexed = Vec::new();
        let mut is_trigram = false;
        for argument in tokens.split(|token| matches!(token, Token::Other(b','))) {
            match argument {
                // FTS5 accepts abbreviated options.
                [option, Token::Other(b'='), value @ ..] => {
                    let option = option.name().unwrap_or_default();
                    if b"content".starts_with(option) {
                        content = match value.first().map(Token::length) {
                            None | Some(0) => Content::Missing,
                            Some(_) => Content::External,
                        };
                    }
                    let value = value.first().and_then(Token::name).unwrap_or_default();
                    is_trigram |= b"tokenize".starts_with(option) && value.starts_with(b"trigram");
                    keeps_unindexed |= option.starts_with(b"contentless_u");
                }
                [_, rest @ ..] => indexed.push(rest.is_empty()),
                [] => {}
            }
        }
        // Check the definition too, because a tenant's table may have the name of an unused shadow table.
        let is_shadow = |suffix: &str, start: &str| {
            let sql = "SELECT EXISTS (SELECT 1 FROM sqlite_schema WHERE name = ?1 COLLATE NOCASE AND instr(sql, ?2))";
            conn.query_row(sql, (format!("{name}_{suffix}"), start), |row| row.get(0))
        };
        let has_sizes = is_shadow("docsize", "(id INTEGER PRIMARY KEY, sz BLOB")?;
        if content == Content::Missing && keeps_unindexed && is_shadow("content", ", c")? {
            content = Content::Unindexed;
        }
        Ok(Self {
            table: Table {
                columns: columns(conn, &name)?,
                rowid: Some("rowid"),
                autoincrement: false,
                counter: None,
                name,
                sql: sql.to_owned(),
            },
            content: (module == "fts5").then_some(content),
            has_sizes,
            is_trigram,
            first_indexed: indexed
                .iter()
                .position(|is_indexed| *is_indexed)
                .unwrap_or(0),
        })
    }

    /// Whether `name` is one of this table's shadow tables.
    pub(super) fn owns(&self, name: &str) -> bool {
        let has_content = matches!(self.content, Some(Content::Own | Content::Unindexed));
        let name = name.to_ascii_lowercase();
        match name.strip_prefix(&self.table.name.to_ascii_lowercase()) {
            Some("_data" | "_idx" | "_config") => self.content.is_some(),
            Some("_docsize") => self.content.is_some() && self.has_sizes,
            Some("_content") => has_content,
            _ => false,
        }
    }

    fn shadow(&self, suffix: &str) -> String {
        quote_identifier(&format!("{}_{suffix}", self.table.name))
    }

    /// Creates a temporary table of every token in the index, and returns its name.
    fn instances(&self, conn: &Connection) -> rusqlite::Result<String> {
        let name = &self.table.name;
        let instances = format!("temp.{}", quote_identifier(&format!("_orama_{name}")));
        conn.execute_batch(&format!(
            "PRAGMA query_only = OFF;
             CREATE VIRTUAL TABLE IF NOT EXISTS {instances} USING fts5vocab(main, {}, instance);
             PRAGMA query_only = ON",
            quote_identifier(name)
        ))?;
        Ok(instances)
    }

    /// The number of documents without tokens, which exist only in FTS5's total count. Ranking and deletes depend on
    /// that count.
    fn empty_documents(&self, conn: &Connection) -> rusqlite::Result<i64> {
        if self.has_sizes || !matches!(self.content, Some(Content::External | Content::Missing)) {
            return Ok(0);
        }
        let sql = format!(
            "SELECT block, (SELECT count(DISTINCT doc) FROM {}) FROM {} WHERE id = 1",
            self.instances(conn)?,
            self.shadow("data")
        );
        let (totals, with_tokens): (Vec<u8>, i64) =
            conn.query_row(&sql, [], |row| Ok((row.get(0)?, row.get(1)?)))?;
        // The record begins with the number of documents, as a big-endian varint.
        let mut total = 0;
        for byte in totals.into_iter().take(8) {
            total = (total << 7) | i64::from(byte & 0x7f);
            if byte < 0x80 {
                break;
            }
        }
        Ok((total - with_tokens).min(EMPTY_MAX))
    }
}

impl Dump {
    /// Emits a table's definition, documents and options.
    pub(super) fn search_table<E: From<DumpError>>(
        &self,
        search: &SearchTable,
        chunks: &mut ChunkTable,
        emit: &mut impl FnMut(DumpStatement) -> Result<(), E>,
    ) -> Result<(), E> {
        let dump_error = |e: rusqlite::Error| DumpError::from(e);
        let table = &search.table;
        let name = quote_identifier(&search.table.name);
        emit(plain(table.sql.clone()))?;
        // Whether the content can be dumped as text. It cannot if it is a view (dumps run no views) or a missing table,
        // or if an import would mistake a value for a token list.
        let has_text = || {
            let prefixes = table
                .columns
                .iter()
                .map(|it| format!("substr(CAST({} AS BLOB), 1, 2)", quote_identifier(it)));
            let prefixes = Vec::from_iter(prefixes).join(", ");
            let sql = format!("SELECT 1 FROM {name} WHERE ?1 IN ({prefixes})");
            let lookalikes = self.conn.prepare(&sql);
            matches!(
                lookalikes.and_then(|mut it| it.exists([TOKEN_LIST])),
                Ok(false)
            )
        };
        match search.content {
            None => return Ok(()),
            Some(Content::Own) => self.rows(table, "", chunks, emit)?,
            // Dump only the indexed rows, which may be a subset of the content table.
            Some(Content::External) if has_text() => {
                let indexed = if search.has_sizes {
                    format!("id FROM {}", search.shadow("docsize"))
                } else {
                    format!(
                        "doc FROM {}",
                        search.instances(&self.conn).map_err(dump_error)?
                    )
                };
                let filter = format!("WHERE +rowid IN (SELECT {indexed})");
                self.rows(table, &filter, chunks, emit)?;
            }
            Some(_) => self.token_lists(search, chunks, emit)?,
        }
        // The `main.` prefix keeps `import --replace` from treating these statements as row inserts.
        let mut empty_documents = search.empty_documents(&self.conn).map_err(dump_error)?;
        while empty_documents > 0 {
            emit(plain(format!(
                "INSERT INTO main.{name}(rowid) \
                 WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {}) SELECT i FROM n",
                empty_documents.min(EMPTY_PER_STATEMENT)
            )))?;
            empty_documents -= EMPTY_PER_STATEMENT;
        }
        let config = search.shadow("config");
        let options = format!("SELECT k, v FROM {config} WHERE k <> 'version'");
        let mut options = self.conn.prepare(&options).map_err(dump_error)?;
        let mut options = options.raw_query();
        let insert = format!("INSERT INTO main.{name}({name}, rank) VALUES(");
        while let Some(option) = options.next().map_err(dump_error)? {
            emit(row::insert(&insert, row::cells(option, 2)?))?;
        }
        Ok(())
    }

    fn token_lists<E: From<DumpError>>(
        &self,
        search: &SearchTable,
        chunks: &mut ChunkTable,
        emit: &mut impl FnMut(DumpStatement) -> Result<(), E>,
    ) -> Result<(), E> {
        let dump_error = |e: rusqlite::Error| DumpError::from(e);
        let table = &search.table;
        let (select, insert) = row::statements(table);
        let is_stored = search.content == Some(Content::Unindexed);
        let instances = search.instances(&self.conn).map_err(dump_error)?;
        let mut sql = format!("SELECT doc, \"offset\", col, term FROM {instances}");
        // Documents without tokens count too.
        if is_stored || search.has_sizes {
            let ids = search.shadow(if is_stored { "content" } else { "docsize" });
            sql = format!("{sql} UNION ALL SELECT id, NULL, NULL, NULL FROM {ids}");
        }
        let mut sorted = self
            .conn
            .prepare(&format!("{sql} ORDER BY 1, 2"))
            .map_err(dump_error)?;
        let mut instances = sorted.raw_query();

        let mut emit_document = |rowid: i64, columns: &mut Vec<Vec<Vec<u8>>>| -> Result<(), E> {
            let mut cells = vec![Cell::Exact(SqlValue::Integer(rowid))];
            cells.resize_with(columns.len() + 1, || Cell::Exact(SqlValue::Null));
            if is_stored {
                let sql = format!("{select} WHERE rowid = ?1");
                let mut stored = self.conn.prepare_cached(&sql).map_err(dump_error)?;
                let mut rows = stored.query([rowid]).map_err(dump_error)?;
                if let Some(row) = rows.next().map_err(dump_error)? {
                    cells = row::cells(row, cells.len())?;
                }
            }
            for (cell, tokens) in cells.iter_mut().skip(1).zip(columns) {
                if !tokens.is_empty() {
                    *cell = match search.is_trigram.then(|| text_of_trigrams(tokens)) {
                        Some(Some(text)) if !text.as_bytes().starts_with(TOKEN_LIST) => {
                            Cell::text(text.as_bytes())
                        }
                        _ => token_list(&table.name, tokens)?,
                    };
                    tokens.clear();
                }
            }
            chunks.insert(&table.name, &insert, cells, emit)
        };
        let mut current = None;
        let mut columns = vec![Vec::new(); table.columns.len()];
        while let Some(instance) = instances.next().map_err(dump_error)? {
            let rowid: i64 = instance.get(0).map_err(dump_error)?;
            if let Some(previous) = current.replace(rowid).filter(|previous| *previous != rowid) {
                emit_document(previous, &mut columns)?;
            }
            let column: Option<String> = instance.get(2).map_err(dump_error)?;
            let column = column.and_then(|name| table.columns.iter().position(|c| *c == name));
            let tokens = columns.get_mut(column.unwrap_or(search.first_indexed));
            if let (Some(tokens), Ok(ValueRef::Text(token))) = (tokens, instance.get_ref(3)) {
                tokens.push(token.to_vec());
            }
        }
        current.map_or(Ok(()), |last| emit_document(last, &mut columns))
    }
}

/// Reconstructs a text from overlapping trigrams, because a token list would be four times as long.
fn text_of_trigrams(trigrams: &[Vec<u8>]) -> Option<String> {
    let mut text = String::new();
    for trigram in trigrams {
        let trigram = std::str::from_utf8(trigram).ok()?;
        let (overlap, last) = trigram.split_at(trigram.char_indices().nth(2)?.0);
        if text.is_empty() {
            text.push_str(trigram);
        } else if text.ends_with(overlap) {
            text.push_str(last);
        } else {
            return None;
        }
    }
    Some(text)
}

fn token_list(table: &str, tokens: &[Vec<u8>]) -> Result<Cell, DumpError> {
    let is_unused = |byte: &&u8| !tokens.iter().any(|token| token.contains(byte));
    let Some(&separator) = SEPARATORS.iter().find(is_unused) else {
        let why = format!("a document of {table} has tokens that cannot be listed");
        return Err(DumpError::Unsupported(why));
    };
    let mut list = [TOKEN_LIST, &[separator]].concat();
    for token in tokens {
        list.extend_from_slice(token);
        list.push(separator);
    }
    Ok(Cell::text(&list))
}
