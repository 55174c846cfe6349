//! The baseline for invocations: a static response from the node's HTTP library, with the same number of threads, in
//! its own process.

use std::io::Write as _;

use actix_web::{App, HttpResponse, HttpServer, web};

/// The only route. It accepts GET and POST.
pub const PATH: &str = "/static";

/// Prints the server's address, and serves `body` until the process is killed.
///
/// # Errors
/// Fails if no port can be bound.
pub async fn serve(workers: usize, body: &'static [u8]) -> anyhow::Result<()> {
    // Read the request body like the node does. Otherwise the server would have to close the connection.
    let respond = move |_request: web::Bytes| async move {
        HttpResponse::Ok()
            .content_type("application/json")
            .body(body)
    };
    let server = HttpServer::new(move || {
        App::new()
            .route(PATH, web::get().to(respond))
            .route(PATH, web::post().to(respond))
    })
    .workers(workers)
    .bind(("127.0.0.1", 0))?;
    let address = server
        .addrs()
        .first()
        .copied()
        .ok_or_else(|| anyhow::anyhow!("the server has no address"))?;
    println!("{address}");
    std::io::stdout().flush()?;
    server.run().await?;
    Ok(())
}
