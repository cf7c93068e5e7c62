//! jammdb with its default settings.

use jammdb::DB;
use stores::{Result, Store, serve};

struct Jammdb(DB);

impl Store for Jammdb {
    fn open(folder: &str) -> Result<Self> {
        let database = DB::open(format!("{folder}/db"))?;
        let transaction = database.tx(true)?;
        transaction.get_or_create_bucket("table")?;
        transaction.commit()?;
        Ok(Jammdb(database))
    }

    fn put(&self, key: &str, value: &str) -> Result<()> {
        let transaction = self.0.tx(true)?;
        transaction.get_bucket("table")?.put(key.to_owned(), value.to_owned())?;
        Ok(transaction.commit()?)
    }

    fn items(&self) -> Result<Vec<(String, String)>> {
        let transaction = self.0.tx(false)?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Ok(transaction.get_bucket("table")?.kv_pairs().map(|pair| (text(pair.key()), text(pair.value()))).collect())
    }
}

fn main() {
    serve::<Jammdb>()
}
