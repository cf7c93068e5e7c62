"""Random schemas, and the writes and migrations that a test suite might apply to them."""

TABLES = ("t0", "t1", "t2", "t3", "other.t4")
COMMON_DDL = (
    "ALTER TABLE {table} ADD {new} int DEFAULT 7",
    "ALTER TABLE {table} DROP COLUMN c0",
    "ALTER TABLE {table} RENAME COLUMN c1 TO {new}",
    "ALTER TABLE {table} ALTER n SET DEFAULT {key}",
    "ALTER TABLE {table} ADD CONSTRAINT {new} CHECK (n >= 0)",
    "ALTER TABLE {table} RENAME TO {new}",
    "CREATE INDEX {new} ON {table} (n)",
    "CREATE TABLE {new} AS SELECT id, n FROM {table}",
    "CREATE OR REPLACE VIEW totals AS SELECT SUM(n + {key}) AS n FROM item",
    "CREATE USER {new}; GRANT SELECT ON {table} TO {new}",
)
OWN_DDL = {
    "postgres": (
        "ALTER TABLE {table} ALTER n SET NOT NULL",
        "ALTER TABLE {table} ALTER n TYPE bigint",
        "ALTER TABLE {table} ENABLE ROW LEVEL SECURITY; CREATE POLICY {new} ON {table} USING (n > 1)",
        "COMMENT ON TABLE {table} IS '{new}'",
        "CREATE TYPE {new} AS ENUM ('a')",
        "CREATE SEQUENCE {new} INCREMENT 50; SELECT nextval('{new}')",
        "ALTER DATABASE shop SET work_mem = '1{key}MB'",
        "CREATE PUBLICATION {new} FOR TABLE {table}",
    ),
    "mariadb": (
        "ALTER TABLE {table} MODIFY n bigint FIRST",
        "ALTER TABLE {table} ENGINE MyISAM",
        "ALTER TABLE {table} COMMENT '{new}'",
        "CREATE PROCEDURE {new}() SELECT {key} /* kept */",
        "CREATE TRIGGER {new} BEFORE INSERT ON {table} FOR EACH ROW SET NEW.n = {key}",
        "CREATE EVENT {new} ON SCHEDULE EVERY 1 DAY DISABLE DO SELECT 1",
    ),
}
DESTRUCTIVE_DDL = {  # only during the recording
    "postgres": ("DROP TABLE {table} CASCADE", "DROP SCHEMA other CASCADE", "CREATE DATABASE {new}", "SELECT lo_create(0)"),
    "mariadb": ("DROP TABLE {table}", "DROP DATABASE other", "CREATE DATABASE {new}", "ALTER TABLE item RENAME TO {new}"),
}


class RandomSuite:
    """Creates tables whose columns are drawn from `values` (a type -> its values), and changes them. `done` lists what succeeded."""

    def __init__(self, rng, target, run, values):
        self._rng, self._target, self._run, self._values = rng, target, run, values
        self._kinds, self.done = {table: rng.sample(sorted(values), 3) for table in TABLES}, []

    def create_schema(self):
        counter = "serial PRIMARY KEY" if self._target == "postgres" else "int AUTO_INCREMENT PRIMARY KEY"
        for table, kinds in self._kinds.items():
            columns = ", ".join(f"c{place} {kind}" for place, kind in enumerate(kinds))
            self._run(f"CREATE TABLE {table} (id {self._rng.choice(['int', 'int UNIQUE', counter])}, n int, {columns})")
            self._run(*(self._build_insert(table) for _ in range(self._rng.randrange(6))), "SELECT 1")
        for _ in range(4):
            self._try(self._rng.choice(COMMON_DDL + OWN_DDL[self._target]))
        self.done.clear()

    def write(self):
        insert = self._build_insert(self._rng.choice(TABLES)).replace("{", "{{").replace("}", "}}")
        others = [
            "UPDATE {table} SET n = n + 1",
            "DELETE FROM {table} WHERE n = {key}",
            "TRUNCATE {table}",
            "DELETE FROM item WHERE id = {key}",
        ]
        self._try(self._rng.choice([insert, insert, *others]))

    def migrate(self):
        while not self._try(self._rng.choice(COMMON_DDL + OWN_DDL[self._target] + DESTRUCTIVE_DDL[self._target])):
            pass

    def _build_insert(self, table):
        cells = ", ".join(self._rng.choice(["NULL", *self._values[kind]]) for kind in self._kinds[table])
        return f"INSERT INTO {table} (n, c0, c1, c2) VALUES ({self._rng.randrange(4)}, {cells})"

    def _try(self, template):
        """Return False if the statement does not fit what earlier ones have made of the schema."""
        text = template.format(table=self._rng.choice(TABLES), key=self._rng.randrange(4), new=f"x{self._rng.getrandbits(32):x}")
        try:
            self._run(*text.split("; "))
        except Exception as error:
            if not type(error).__module__.startswith(("psycopg", "pymysql")) or "syntax" in str(error):
                raise
            self._run("SELECT 1")  # the session has survived
            return False
        self.done.append(text)
        return True
