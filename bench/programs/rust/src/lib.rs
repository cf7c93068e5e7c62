//! Speaks the JSON lines of the target `embedded` for a table with `put` and `items`.

use serde_json::{Value, json};
use std::io::BufRead;

pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

pub trait Store: Sized {
    fn open(folder: &str) -> Result<Self>;
    fn put(&self, key: &str, value: &str) -> Result<()>;
    fn items(&self) -> Result<Vec<(String, String)>>;
}

pub fn serve<S: Store>() {
    let mut store: Option<S> = None;
    for line in std::io::stdin().lock().lines() {
        let request: Value = serde_json::from_str(&line.unwrap()).unwrap();
        let text = |name: &str| request[name].as_str().unwrap();
        let result = match text("do") {
            "describe" => Ok(json!({"methods": ["put", "items"], "survives": "power"})),
            "open" => S::open(text("folder")).map(|opened| json!(store.replace(opened).is_some())),
            "put" => store.as_ref().unwrap().put(text("key"), text("value")).map(|()| Value::Null),
            _ => store.as_ref().unwrap().items().map(|items| json!(items)),
        };
        match result {
            Ok(value) => println!("{}", json!({"id": request["id"], "ok": value})),
            Err(error) => println!("{}", json!({"id": request["id"], "info": error.to_string()})),
        }
    }
}
