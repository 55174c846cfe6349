//! `orama storage …`: uploads, downloads and manages the files of a namespace.

use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Subcommand;
use futures::stream;
use orama_proto::api::storage::{
    FileList, FileStatus, FileUrl, FileUrlRequest, PinRequest, Uploaded,
};
use orama_proto::limits::FILES_LISTED;
use orama_proto::quantities::parse_duration;
use reqwest::Body;
use reqwest::multipart::{Form, Part as FormPart};
use tokio::io::{AsyncRead, AsyncReadExt};

use super::App;
use super::error::{CliError, Result};
use super::interrupt::Interrupt;
use super::logs::warn_of_silent_nodes;
use super::new_file::{PartialFile, Target};
use super::output::{last_used, short_time};
use super::signing;
use super::table::Table;

/// Means stdin or stdout in place of a file.
const STREAM: &str = "-";
/// Bytes of a file that are read at once.
const CHUNK_BYTES: usize = 256 << 10;
/// The timeout for a whole file: the largest one, over the slowest connection that the gateway accepts.
pub const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5 * 3600);

/// `orama storage …`
#[derive(Debug, Subcommand)]
pub enum StorageCommand {
    /// Upload a file and print its content id (CID)
    Put {
        /// The file; `-` is stdin
        file: PathBuf,
        /// The name to store it under [default: the file name]
        #[arg(long)]
        name: Option<String>,
        /// Expire the file after one day, unless it is pinned
        #[arg(long)]
        temporary: bool,
    },
    /// Download a stored file to FILE, or with `-` to stdout
    Get {
        /// The content id
        cid: String,
        /// The output file; `-` is stdout
        file: PathBuf,
        /// Replace FILE if it exists
        #[arg(long, short)]
        force: bool,
    },
    /// Print a signed URL at which anyone can download a file
    Url {
        /// The content id
        cid: String,
        /// The content type, such as image/png [default: inferred from the file name]
        #[arg(long = "type", value_name = "TYPE")]
        content_type: Option<String>,
        /// URL lifetime, such as 1h or 7d [default: as long as the file exists]
        #[arg(long, value_name = "TIME", value_parser = whole_seconds)]
        expires_in: Option<u64>,
    },
    /// Invalidate all signed URLs of the namespace's files
    RevokeUrls {
        /// Skip the confirmation prompt
        #[arg(long, short)]
        force: bool,
    },
    /// List the files of the namespace
    #[command(visible_alias = "ls")]
    List,
    /// Show a file's metadata and the nodes that hold its replicas
    Status {
        /// The content id
        cid: String,
    },
    /// Keep a file until it is unpinned
    Pin {
        /// The content id
        cid: String,
        /// A new name for the file
        #[arg(long)]
        name: Option<String>,
    },
    /// Remove a file from the namespace
    #[command(visible_alias = "rm")]
    Unpin {
        /// The content id
        cid: String,
    },
}

pub async fn run(app: &mut App, command: StorageCommand) -> Result<()> {
    match command {
        StorageCommand::Put {
            file,
            name,
            temporary,
        } => put(app, &file, name, !temporary).await,
        StorageCommand::Get { cid, file, force } => get(app, &cid, &file, force).await,
        StorageCommand::Url {
            cid,
            content_type,
            expires_in,
        } => {
            let client = app.client()?;
            let body = FileUrlRequest {
                cid,
                content_type,
                expires_in,
            };
            let response = client.post(&["storage", "url"], &body).await?;
            let signed: FileUrl = response.parse()?;
            app.out
                .body_or_line(&response, format!("{}{}", client.url(), signed.path))
        }
        StorageCommand::RevokeUrls { force } => signing::revoke_urls(app, force).await,
        StorageCommand::List => list(app).await,
        StorageCommand::Status { cid } => {
            let response = app.client()?.get(&["storage", "status", &cid], &[]).await?;
            app.out.response(&response, |out, file: FileStatus| {
                out.line(format!("Name:    {}", file.name))?;
                out.line(format!("Size:    {} bytes", file.size))?;
                out.line(format!("Status:  {}", status(&file)))?;
                let replicas = file.replication_factor;
                let target_replicas = file.replication_max;
                let nodes = file.peers.join(", ");
                out.line(format!("Copies:  {replicas} of {target_replicas}: {nodes}"))
            })
        }
        StorageCommand::Pin { cid, name } => {
            let client = app.client()?;
            let body = PinRequest { cid, name };
            let response = client.post(&["storage", "pin"], &body).await?;
            app.out.body_or_line(&response, "Pinned.")
        }
        StorageCommand::Unpin { cid } => {
            let response = app.client()?.delete(&["storage", "unpin", &cid]).await?;
            app.out.body_or_line(&response, "Removed.")
        }
    }
}

pub(super) fn whole_seconds(text: &str) -> Result<u64, &'static str> {
    let seconds = parse_duration(text).map(|time| time.as_secs());
    seconds
        .filter(|seconds| *seconds > 0)
        .ok_or("expected a duration of at least one second, such as 90s, 1h or 7d")
}

/// A request body whose read errors name `path`.
pub fn streamed_body(source: impl AsyncRead + Send + Unpin + 'static, path: &Path) -> Body {
    let chunks = stream::try_unfold((source, path.to_owned()), async |(mut source, path)| {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let read = source.read_buf(&mut chunk).await;
        let has_more = read.map_err(CliError::file("cannot read", &path))? > 0;
        Ok::<_, CliError>(has_more.then_some((chunk, (source, path))))
    });
    Body::wrap_stream(chunks)
}

async fn put(app: &mut App, file: &Path, name: Option<String>, pin: bool) -> Result<()> {
    let client = app.client()?;
    let part = if file == Path::new(STREAM) {
        let input = stdin().map_err(CliError::file("cannot read", file))?;
        FormPart::stream(streamed_body(input, file))
    } else {
        let meta = tokio::fs::metadata(file)
            .await
            .map_err(CliError::file("cannot read", file))?;
        if !meta.is_file() {
            let text = format!("{} is not a file; `-` reads stdin", file.display());
            return Err(CliError::Usage(text));
        }
        let open = tokio::fs::File::open(file)
            .await
            .map_err(CliError::file("cannot read", file))?;
        // Stop at the announced length, because a file such as a log may grow during the upload.
        let body = streamed_body(open.take(meta.len()), file);
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        FormPart::stream_with_length(body, meta.len()).file_name(name.into_owned())
    };
    let part = match name {
        Some(name) => part.file_name(name),
        None if file == Path::new(STREAM) => part.file_name("stdin"),
        None => part,
    };
    let form = Form::new().part("file", part).text("pin", pin.to_string());
    let response = client
        .form(&["storage", "upload"], &[], form, TRANSFER_TIMEOUT)
        .await?;
    app.out
        .response(&response, |out, stored: Uploaded| out.line(stored.cid))
}

fn stdin() -> std::io::Result<tokio::fs::File> {
    let input = std::io::stdin().as_fd().try_clone_to_owned()?;
    Ok(tokio::fs::File::from_std(input.into()))
}

async fn get(app: &mut App, cid: &str, file: &Path, force: bool) -> Result<()> {
    let client = app.client()?;
    let path = ["storage", "get", cid];
    if file == Path::new(STREAM) {
        let mut stdout = std::io::stdout();
        let download = client.download(&path, &[], &mut stdout, file, TRANSFER_TIMEOUT);
        return download.await.map(drop);
    }
    let target = Target::check(file, force, "picture.jpg")?;
    let mut interrupt = Interrupt::new()?;
    let write = async {
        let (part, mut to) = PartialFile::create(&target, "part")?;
        let bytes = client
            .download(&path, &[], &mut to, &part.0, TRANSFER_TIMEOUT)
            .await?;
        part.publish(&target)?;
        Ok::<u64, CliError>(bytes)
    };
    let bytes = tokio::select! {
        bytes = write => bytes?,
        () = interrupt.next() => {
            let text = format!("interrupted; {} was not written", file.display());
            return Err(CliError::Failed(text));
        }
    };
    app.out.wrote_file(file, bytes)
}

async fn list(app: &mut App) -> Result<()> {
    let client = app.client()?;
    let mut after = String::new();
    let mut files = Vec::new();
    loop {
        let query = [("after", after.as_str()), ("used", "1")];
        let response = client.get(&["storage", "files"], &query).await?;
        let list: FileList = response.parse()?;
        warn_of_silent_nodes(&mut app.out, &list.silent);
        let has_more = list.count == FILES_LISTED;
        after = list.files.last().map_or(String::new(), |f| f.cid.clone());
        files.extend(list.files);
        if !has_more {
            break;
        }
    }
    if app.out.json() {
        let list = serde_json::json!({ "count": files.len(), "files": files });
        return app.out.value(&list);
    }
    let mut table = Table::new(&["CID", "NAME", "BYTES", "STORED", "LAST USED", "STATUS"]);
    for file in files {
        let status = status(&file);
        let size = file.size.to_string();
        let stored = short_time(file.created_at);
        let used = last_used(file.last_used);
        table.row([file.cid, file.name, size, stored, used, status]);
    }
    app.out.table(&table, "No files stored.")
}

fn status(file: &FileStatus) -> String {
    match file.expires_at {
        Some(at) => format!("{} until {}", file.status, short_time(at)),
        None => file.status.clone(),
    }
}

#[cfg(test)]
mod tests {
    use crate::harness::run_mocked;

    #[tokio::test]
    async fn file_is_uploaded_and_downloaded() {
        let dir = tempfile::tempdir().unwrap();
        let from = dir.path().join("a.txt");
        let to = dir.path().join("b.txt");
        std::fs::write(&from, "hello").unwrap();
        let stored = r#"{"cid":"bafk1","name":"a.txt","size":5}"#;
        let words = ["storage", "put", from.to_str().unwrap(), "--temporary"];
        let put = run_mocked(&words, vec![(200, stored)]).await;
        put.result.unwrap();
        assert_eq!(put.out, "bafk1\n");
        let request = &put.requests[0];
        assert!(request.starts_with("POST /v1/storage/upload "), "{request}");
        let file = request.find("hello").unwrap();
        let pin = request.find("false").unwrap();
        assert!(
            request.contains("filename=\"a.txt\"") && file < pin,
            "{request}"
        );

        let to = to.to_str().unwrap();
        let get = run_mocked(&["storage", "get", "bafk1", to], vec![(200, "hello")]).await;
        get.result.unwrap();
        assert_eq!(std::fs::read_to_string(to).unwrap(), "hello");
        let again = run_mocked(&["storage", "get", "bafk1", to], Vec::new()).await;
        assert!(again.result.unwrap_err().to_string().contains("exists"));
    }
}
