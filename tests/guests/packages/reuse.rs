fn main() {
    let mut served = 0;
    orama_fn::serve(|input| {
        served += 1;
        let input = String::from_utf8_lossy(&input);
        if input == "missing" {
            print!("output of a failed invocation");
            return Err(orama_fn::fail(404, "no such item"));
        }
        Ok(format!("[{served},{:?},{input:?}]", orama_fn::subject()).into_bytes())
    });
}
