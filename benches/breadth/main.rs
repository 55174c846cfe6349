//! The operations of sdk/function.go.

use std::error::Error;
use std::io::{self, Write};

use orama_fn::{Request, TcpStream, args, db};

const REPLACE: &str = "REPLACE INTO notes VALUES (?, ?)";

type Outcome<T> = Result<T, Box<dyn Error>>;
type Item = (i64, String, String, f64, i64, Option<String>);

fn item(row: &db::Row) -> orama_fn::Result<Item> {
    Ok((
        row.get("id")?,
        row.get("name")?,
        row.get("email")?,
        row.get("price")?,
        row.get("stock")?,
        row.get("note")?,
    ))
}

fn run(operation: &str, size: usize, argument: &str, body: &[u8]) -> Outcome<usize> {
    Ok(match operation {
        "rows" => {
            let rows = db::query("SELECT * FROM items LIMIT ?", args![size])?;
            rows.iter().map(item).collect::<Result<Vec<_>, _>>()?.len()
        }
        "blob" => {
            let rows = db::query("SELECT data FROM documents WHERE size = ?", args![size])?;
            rows[0].get::<Vec<u8>>("data")?.len()
        }
        "text" => {
            let rows = db::query("SELECT text FROM documents WHERE size = ?", args![size])?;
            rows[0].get::<String>("text")?.len()
        }
        "inserts" => {
            let note = std::str::from_utf8(body)?;
            let statements = (0..size).map(|id| (REPLACE, args![id, note].to_vec()));
            db::transaction(&Vec::from_iter(statements))?.len()
        }
        "transaction" => {
            let mut transaction = db::begin()?;
            for id in 0..size {
                transaction.exec(REPLACE, args![id, std::str::from_utf8(body)?])?;
            }
            transaction.commit().map(|()| size)?
        }
        "cache-set" => {
            orama_fn::cache_set(&format!("rust{size}"), body, None).map(|()| body.len())?
        }
        "cache-get" => orama_fn::try_cache_get(&format!("rust{size}"))?.map_or(0, |it| it.len()),
        "file-put" => orama_fn::storage_put("file", body).map(|_| body.len())?,
        "file-get" => orama_fn::storage_get(argument)?.len(),
        "fetch" => {
            let request = Request {
                url: &format!("http://127.0.0.1:{argument}/{size}"),
                ..Request::default()
            };
            orama_fn::fetch(request)?.body.len()
        }
        "tcp" => {
            let mut stream = TcpStream::connect(&format!("127.0.0.1:{argument}"))?;
            stream.write_all(format!("{size}\n").as_bytes())?;
            io::copy(&mut stream, &mut io::sink())? as usize
        }
        "publish" => orama_fn::publish_batch(&vec![("news", body); size]).map(|()| size)?,
        "secret" => orama_fn::secret(&format!("KEY{size}"))?.len(),
        "logs" => {
            let line = std::str::from_utf8(body)?;
            (0..size).for_each(|_| orama_fn::log_info(line));
            size
        }
        "invoke" => orama_fn::invoke("echo", body)?.len(),
        "request" => body.len(),
        _ => return Err("unknown operation".into()),
    })
}

fn handle(body: Vec<u8>) -> Outcome<Vec<u8>> {
    let path = orama_fn::incoming().ok_or("no request")?.path;
    let [_, operation, size, argument] = Vec::from_iter(path.split('/'))[..] else {
        return Err("the path is not /OPERATION/SIZE/ARGUMENT".into());
    };
    let size = size.parse()?;
    let content = match operation {
        "response" => vec![0; size],
        "stream" => Vec::new(),
        _ => run(operation, size, argument, &body)?.to_string().into(),
    };
    orama_fn::set_response(200, &[], content)?;
    if operation == "stream" {
        (0..size / body.len()).try_for_each(|_| orama_fn::stream(&body))?;
    }
    Ok(Vec::new())
}

fn main() {
    orama_fn::serve(handle);
}
