//! File uploads and downloads, compared with a plain file server.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Instant;

use actix_web::body::SizedStream;
use actix_web::{App, HttpResponse, HttpServer, web};
use anyhow::{Context as _, ensure};
use bytes::BytesMut;
use futures::StreamExt as _;
use orama_benches::nodes;
use orama_benches::report::Comparison;
use orama_benches::statistics::median;
use orama_tests::Tenant;
use reqwest::Method;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

const ROUNDS: usize = 7;
const FILE_BYTES: usize = 100 << 20;
/// Bytes that the plain server reads at a time, as file servers do.
const READ_BYTES: usize = 64 << 10;
const COMPARISON: Comparison = Comparison {
    measure: "MB/s",
    baseline: "plain file server",
    method: "[All nodes on one disk](#file-storage)",
};

/// Streams a file in chunks.
async fn stream_file(path: PathBuf) -> actix_web::Result<HttpResponse> {
    let file = tokio::fs::File::open(path).await?;
    let length = file.metadata().await?.len();
    let chunks = futures::stream::try_unfold(file, |mut file| async move {
        let mut chunk = BytesMut::with_capacity(READ_BYTES);
        let read = file.read_buf(&mut chunk).await?;
        std::io::Result::Ok((read > 0).then(|| (chunk.freeze(), file)))
    });
    let body = SizedStream::new(length, Box::pin(chunks));
    Ok(HttpResponse::Ok().body(body))
}

/// Starts the baseline: a plain file server with downloads from `dir` and one upload route.
fn plain_server(dir: PathBuf) -> anyhow::Result<SocketAddr> {
    let (send, address) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        actix_web::rt::System::new().block_on(async move {
            let upload = move |dir: web::Data<PathBuf>, mut body: web::Payload| async move {
                let mut file = tokio::fs::File::create(dir.join("new")).await?;
                while let Some(chunk) = body.next().await {
                    file.write_all(&chunk?).await?;
                }
                file.sync_all().await?;
                actix_web::Result::<_>::Ok(HttpResponse::Ok().finish())
            };
            let download = |dir: web::Data<PathBuf>, name: web::Path<String>| {
                stream_file(dir.join(name.into_inner()))
            };
            let server = HttpServer::new(move || {
                App::new()
                    .app_data(web::Data::new(dir.clone()))
                    .route("/upload", web::post().to(upload))
                    .route("/{name}", web::get().to(download))
            })
            .workers(2)
            .bind(("127.0.0.1", 0))?;
            // The receiver is dropped only when the benchmark has ended.
            let _ = send.send(server.addrs()[0]);
            server.run().await
        })
    });
    Ok(address.recv()?)
}

pub(crate) async fn section() -> anyhow::Result<String> {
    let mut text = format!(
        "## File storage\n\n\
         A file of {} MiB, in MB/s, as medians of {ROUNDS} rounds. The baseline is an actix-web handler that \
         writes and syncs, or reads, a plain file. It reads 64 KiB at a time, without `sendfile`. \
         Every node syncs the whole file before the upload returns, here to the same disk.\n\n\
         | Nodes | Upload | Baseline | Ratio | Download | Baseline | Ratio |\n\
         |---|---|---|---|---|---|---|\n",
        FILE_BYTES >> 20
    );
    let mut headlines = String::new();
    for count in [1, 3] {
        let cluster = nodes::start_cluster(count, &[]).await;
        let tenant = cluster.node(0).tenant("files").await;
        let [upload, plain_upload, download, plain_download] = transfers(&tenant).await?;
        let upload_ratio = upload / plain_upload;
        let download_ratio = download / plain_download;
        text += &format!(
            "| {count} | {upload:.0} | {plain_upload:.0} | **{upload_ratio:.2}** | {download:.0} | \
             {plain_download:.0} | **{download_ratio:.2}** |\n"
        );
        headlines += &COMPARISON.headline(&format!("File upload, nodes: {count}"), upload_ratio);
        headlines +=
            &COMPARISON.headline(&format!("File download, nodes: {count}"), download_ratio);
    }
    Ok(format!("{text}\n{headlines}"))
}

/// Returns the MB/s of an upload, its baseline, a download and its baseline.
async fn transfers(tenant: &Tenant) -> anyhow::Result<[f64; 4]> {
    let dir = tempfile::tempdir()?;
    let plain_server = format!("http://{}", plain_server(dir.path().to_owned())?);
    let client = orama_tests::http_client();
    let rate = |started_at: Instant| FILE_BYTES as f64 / 1e6 / started_at.elapsed().as_secs_f64();
    let mut rates = [const { Vec::new() }; 4];
    for round in 0..ROUNDS {
        // Each round has different content, because identical files are deduplicated.
        let content = vec![u8::try_from(round + 1)?; FILE_BYTES];
        let part = reqwest::multipart::Part::bytes(content.clone()).file_name("f");
        let form = reqwest::multipart::Form::new().part("file", part);
        let started_at = Instant::now();
        let upload = tenant
            .request(Method::POST, "/v1/storage/upload")
            .multipart(form);
        let response = upload.send().await?.error_for_status()?;
        rates[0].push(rate(started_at));
        let response: serde_json::Value = response.json().await?;
        let cid = response["cid"].as_str().context("a cid")?;
        let started_at = Instant::now();
        let uploaded = client
            .post(format!("{plain_server}/upload"))
            .body(content)
            .send();
        uploaded.await?.error_for_status()?;
        rates[1].push(rate(started_at));
        let downloads = [
            tenant.request(Method::GET, &format!("/v1/storage/get/{cid}")),
            client.get(format!("{plain_server}/new")),
        ];
        for (download, rates) in downloads.into_iter().zip(&mut rates[2..]) {
            let started_at = Instant::now();
            let response = download.send().await?.error_for_status()?;
            let mut chunks = response.bytes_stream();
            let mut bytes = 0;
            while let Some(chunk) = chunks.next().await {
                bytes += chunk?.len();
            }
            ensure!(bytes == FILE_BYTES, "{bytes} bytes were downloaded");
            rates.push(rate(started_at));
        }
    }
    Ok(rates.map(median))
}
