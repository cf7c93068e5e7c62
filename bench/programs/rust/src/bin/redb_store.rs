//! A control: redb with its default settings.

use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};
use stores::{Result, Store, serve};

const TABLE: TableDefinition<&str, &str> = TableDefinition::new("table");

struct Redb(Database);

impl Store for Redb {
    fn open(folder: &str) -> Result<Self> {
        let database = Database::create(format!("{folder}/db"))?;
        let transaction = database.begin_write()?;
        transaction.open_table(TABLE)?;
        transaction.commit()?;
        Ok(Redb(database))
    }

    fn put(&self, key: &str, value: &str) -> Result<()> {
        let transaction = self.0.begin_write()?;
        transaction.open_table(TABLE)?.insert(key, value)?;
        Ok(transaction.commit()?)
    }

    fn items(&self) -> Result<Vec<(String, String)>> {
        let table = self.0.begin_read()?.open_table(TABLE)?;
        let mut items = Vec::new();
        for entry in table.iter()? {
            let (key, value) = entry?;
            items.push((key.value().to_owned(), value.value().to_owned()));
        }
        Ok(items)
    }
}

fn main() {
    serve::<Redb>()
}
