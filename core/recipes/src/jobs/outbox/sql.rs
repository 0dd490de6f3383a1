//! The SQL of an outbox, for PostgreSQL, SQLite and MySQL.

use pinfold_client::Error;
use serde_json::Value;

use super::query::Query;
use super::row::{Row, key_hash};
use crate::base::session::invalid_argument;
use crate::jobs::layout::Layout;
use crate::jobs::model::options::TaskOptions;
use crate::jobs::record::row_id::RowId;

/// The maximum length of a table's or a schema's name, in bytes. PostgreSQL truncates longer ones.
const MAX_NAME: usize = 63;
/// The maximum length of an App's root, in characters. MySQL cannot index much more.
const MAX_ROOT: usize = 512;
/// Follows the name of the table in that of a view or a table with which a stored outbox can be
/// marked instead of being bound.
const LABEL_SUFFIX: &str = "_in_use";
/// The columns that an insert sets.
const COLUMNS: &str = "id, queue, task, payload, options, key_hash, max_waiting, size, created_ms";

/// Returns the ID of the row that binds the rows of `root` to one queue. Its `queue` is empty, so
/// that no relay lists it, and its `payload` is the ID of the queue.
pub(crate) fn binding_id(root: &str) -> String {
    format!("in_use_{:012x}", key_hash(root, ""))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SqlDialect {
    Postgresql,
    Sqlite,
    Mysql,
}

impl SqlDialect {
    /// Returns a condition that selects nothing in a transaction that has written. If an
    /// application shares its connection with the relay, that transaction may still roll back.
    fn only_committed(self) -> &'static str {
        if self == SqlDialect::Postgresql { " AND txid_current_if_assigned() IS NULL" } else { "" }
    }

    /// Quotes the name of a table or a view, and that of its schema.
    fn qualify(self, schema: &Option<String>, name: &str) -> String {
        let delimiter = if self == SqlDialect::Mysql { "`" } else { "\"" };
        let quote = |part: &str| {
            format!("{delimiter}{}{delimiter}", part.replace(delimiter, &delimiter.repeat(2)))
        };
        Vec::from_iter(schema.as_deref().into_iter().chain([name]).map(quote)).join(".")
    }

    /// Returns an expression for the current time, in milliseconds since the Unix epoch.
    fn now_ms(self) -> &'static str {
        match self {
            SqlDialect::Postgresql => {
                "CAST(EXTRACT(EPOCH FROM clock_timestamp()) * 1000 AS BIGINT)"
            }
            SqlDialect::Sqlite => "CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)",
            SqlDialect::Mysql => {
                "(TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(3)) DIV 1000)"
            }
        }
    }
}

/// The way in which a driver writes a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ParameterStyle {
    QuestionMark,
    /// `%s`. The driver then also expects `%%` for a percent sign.
    Percent,
    /// This character, followed by the position of the parameter.
    Numbered(char),
}

/// SQL text and the values of its parameters, which are strings, integers or null.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Statement {
    /// The text, which contains no value.
    pub sql: String,
    /// The values, in the order of their placeholders.
    pub parameters: Vec<Value>,
}

/// The outbox table of one App, as a particular driver addresses it.
#[derive(Clone, Debug)]
pub struct OutboxTable {
    root: String,
    /// The quoted name.
    name: String,
    /// The unquoted names of the schema and of the table.
    parts: (Option<String>, String),
    dialect: SqlDialect,
    placeholder: ParameterStyle,
}

impl OutboxTable {
    /// Describes the table `name`, or `schema.name`. `paramstyle` is named as in Python's DB-API.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if an argument is invalid.
    pub fn new(
        root: &str,
        name: &str,
        dialect: &str,
        paramstyle: &str,
    ) -> Result<OutboxTable, Error> {
        let dialect = match dialect {
            "postgresql" => SqlDialect::Postgresql,
            "sqlite" => SqlDialect::Sqlite,
            "mysql" | "mariadb" => SqlDialect::Mysql,
            _ => {
                return Err(invalid_argument(format!(
                    "the outbox's dialect is {dialect:?}, but must be postgresql, sqlite or mysql"
                )));
            }
        };

        let placeholder = match paramstyle {
            "qmark" => ParameterStyle::QuestionMark,
            "format" | "pyformat" => ParameterStyle::Percent,
            "numeric" => ParameterStyle::Numbered(':'),
            "numeric_dollar" => ParameterStyle::Numbered('$'),
            _ => {
                return Err(invalid_argument(format!(
                    "the driver's paramstyle is {paramstyle:?}, but must be qmark, format, \
                     pyformat, numeric or numeric_dollar"
                )));
            }
        };

        let root = Layout::new(root).root().to_owned();
        if let length @ MAX_ROOT.. = root.chars().count() {
            return Err(invalid_argument(format!(
                "the App's root has {length} characters; an outbox needs fewer than {MAX_ROOT}"
            )));
        }

        let parts = split_name(name)?;
        Ok(OutboxTable {
            root,
            name: dialect.qualify(&parts.0, &parts.1),
            parts,
            dialect,
            placeholder,
        })
    }

    /// Returns the statement that creates the table unless it exists. It has no parameters.
    pub fn schema(&self) -> String {
        let (seq, queue, text, suffix) = match self.dialect {
            SqlDialect::Postgresql => ("BIGINT GENERATED BY DEFAULT AS IDENTITY", "", "TEXT", ""),
            SqlDialect::Sqlite => ("INTEGER", "", "TEXT", ""),
            SqlDialect::Mysql => (
                "BIGINT AUTO_INCREMENT",
                " COLLATE utf8mb4_bin",
                "LONGTEXT",
                " ENGINE=InnoDB DEFAULT CHARSET=utf8mb4",
            ),
        };
        // The last two constraints only declare indexes, for which SQL has no portable clause.
        format!(
            "CREATE TABLE IF NOT EXISTS {} (
    seq {seq} PRIMARY KEY,
    id VARCHAR(32) NOT NULL UNIQUE,
    queue VARCHAR({MAX_ROOT}){queue} NOT NULL,
    task VARCHAR(255) NOT NULL,
    payload {text} NOT NULL,
    options {text} NOT NULL,
    key_hash BIGINT,
    max_waiting BIGINT NOT NULL,
    size BIGINT NOT NULL,
    created_ms BIGINT NOT NULL,
    error {text},
    UNIQUE (queue, seq),
    UNIQUE (key_hash, max_waiting, seq)
){suffix}",
            self.name
        )
    }

    /// Returns the statement that inserts the row for a job.
    ///
    /// # Errors
    /// Returns the errors of [`Row::new`].
    pub fn insert(
        &self,
        id: &RowId,
        job: (&[u8], &TaskOptions),
        max_payload: usize,
    ) -> Result<Statement, Error> {
        let row = Row::new(id, job, max_payload)?;
        let size = row.size();
        let key = job.1.key.as_ref().map(|key| key_hash(&self.root, key));
        let mut binder = Binder::new(self);
        let texts = binder.list([row.id, self.root.clone(), row.task, row.payload, row.options]);
        let numbers = binder.list([key, Some(row.max_waiting.into()), Some(size)]);
        let table = self.escape(&self.name);
        let now = self.dialect.now_ms();
        Ok(binder
            .finish(format!("INSERT INTO {table} ({COLUMNS}) VALUES ({texts}, {numbers}, {now})")))
    }

    /// Returns the statement for `query`.
    pub fn statement(&self, query: &Query) -> Statement {
        let table = self.escape(&self.name);
        let now = self.dialect.now_ms();
        let mut binder = Binder::new(self);
        let sql = match query {
            // No row must wait. Unlike the general form, this one is linear under any plan.
            Query::List { waiting: 0, too_large: None, limit } => format!(
                "SELECT id, size, max_waiting FROM {table} WHERE queue = {} AND error IS NULL \
                 ORDER BY seq LIMIT {limit}",
                binder.bind(&*self.root)
            ),
            &Query::List { waiting, too_large, limit } => {
                let queue = binder.bind(&*self.root);
                let [waits, earlier_waits] = ["r", "e"].map(|row| {
                    let is_full =
                        format!("{row}.max_waiting BETWEEN 1 AND {}", binder.bind(waiting));
                    match too_large {
                        Some(size) => format!("({is_full} OR {row}.size >= {})", binder.bind(size)),
                        None => format!("({is_full})"),
                    }
                });
                let rows = format!("r.queue = {queue} AND NOT {waits}");
                format!("{} LIMIT {limit}", listing(&table, &rows, &earlier_waits))
            }
            Query::ListFirst(ids) => {
                let queue = binder.bind(&*self.root);
                let ids = binder.ids(ids);
                listing(&table, &format!("r.queue = {queue} AND r.id IN ({ids})"), "1 = 1")
            }
            Query::Read(ids) => format!(
                "SELECT id, task, payload, options, max_waiting, {now} - created_ms AS age_ms \
                 FROM {table} WHERE id IN ({}){} ORDER BY seq",
                binder.ids(ids),
                self.dialect.only_committed()
            ),
            Query::Find(ids) => {
                let ids = binder.ids(ids);
                format!("SELECT id, error, task, payload, options FROM {table} WHERE id IN ({ids})")
            }
            Query::Delete(ids) => self.delete(&mut binder, ids),
            Query::Fail { id, error } => {
                let error = binder.bind(error.replace('\0', "\\0"));
                let id = binder.bind(&**id);
                format!("UPDATE {table} SET error = {error} WHERE id = {id}")
            }
            Query::ListFailed { error, limit } => format!(
                "SELECT id FROM {table} WHERE queue = {} AND error = {} ORDER BY seq LIMIT {limit}",
                binder.bind(&*self.root),
                binder.bind(&**error)
            ),
            Query::Reopen(ids) => {
                format!("UPDATE {table} SET error = NULL WHERE id IN ({})", binder.ids(ids))
            }
            Query::Count => format!(
                "SELECT COUNT(*) AS total, COUNT(error) AS failed, \
                 {now} - MIN(CASE WHEN error IS NULL THEN created_ms END) AS age_ms \
                 FROM {table} WHERE queue = {}",
                binder.bind(&*self.root)
            ),
            Query::CountMarks => self.count_marks(&mut binder),
            Query::Bind(queue) => self.bind(queue),
            Query::BindWithRow { id, queue } => format!(
                "UPDATE {table} SET id = '{}', queue = '', task = '', payload = {}, options = '', \
                 key_hash = NULL WHERE id = {}",
                binding_id(&self.root),
                binder.bind(&**queue),
                binder.bind(&**id)
            ),
        };
        binder.finish(sql)
    }

    fn delete(&self, binder: &mut Binder, ids: &[String]) -> String {
        let table = self.escape(&self.name);
        if self.dialect != SqlDialect::Mysql || ids.is_empty() {
            return format!("DELETE FROM {table} WHERE id IN ({})", binder.ids(ids));
        }
        // Given an `IN` list, InnoDB prefers to scan a small table. It then locks every row and
        // gap, and waits for the application's open transactions. This join only looks up IDs.
        let ids = ids.iter().map(|id| format!("SELECT {} AS id", binder.bind(&**id)));
        format!(
            "DELETE {table} FROM ({}) pinfold_ids STRAIGHT_JOIN {table} FORCE INDEX (id) \
             ON {table}.id = pinfold_ids.id",
            ids.collect::<Vec<_>>().join(" UNION ALL ")
        )
    }

    /// Returns the statements that precede each [`Query`] in a transaction of the relay's own. They
    /// have no parameters. They undo the application's settings, and let the database cancel a
    /// query that takes longer than `limit_ms`, unless that is 0.
    pub fn prelude(&self, limit_ms: u64) -> Vec<String> {
        let seconds = limit_ms.div_ceil(1_000);
        match self.dialect {
            // A plan that was cached for the empty table would read all rows for each one. A relay
            // that freezes before its commit would keep its row locks.
            SqlDialect::Postgresql => vec![
                "SET TRANSACTION ISOLATION LEVEL READ COMMITTED".to_owned(),
                format!(
                    "SELECT set_config('statement_timeout', '{limit_ms}', true), \
                     set_config('idle_in_transaction_session_timeout', '{limit_ms}', true), \
                     CASE WHEN \
                     current_setting('plan_cache_mode', true) IS NOT NULL THEN \
                     set_config('plan_cache_mode', 'force_custom_plan', true) END"
                ),
            ],
            SqlDialect::Sqlite => vec!["PRAGMA read_uncommitted = 0".to_owned()],
            // Only MySQL reads the first comment, and only MariaDB the second.
            SqlDialect::Mysql => {
                let limits = format!(
                    ", lock_wait_timeout = {seconds}, innodb_lock_wait_timeout = {seconds} \
                     /*!50708 , max_execution_time = {limit_ms} */ \
                     /*M! , max_statement_time = {seconds} */"
                );
                let limits = if limit_ms == 0 { "" } else { &limits };
                vec![
                    "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED".to_owned(),
                    format!("SET SESSION sql_safe_updates = 0{limits}"),
                ]
            }
        }
    }

    fn label_name(&self) -> String {
        let table = &self.parts.1;
        format!(
            "{}{LABEL_SUFFIX}",
            &table[..table.floor_char_boundary(MAX_NAME - LABEL_SUFFIX.len())]
        )
    }

    /// Returns [`Query::Bind`]. It has no parameters, so its percent signs are not escaped.
    fn bind(&self, queue: &str) -> String {
        let queue: String = queue.chars().filter(char::is_ascii_hexdigit).collect();
        let now = self.dialect.now_ms();
        let id = binding_id(&self.root);
        let row = format!("('{id}', '', '', '{queue}', '', NULL, 0, 0, {now})");
        let (verb, suffix) = match self.dialect {
            SqlDialect::Postgresql => ("INSERT", " ON CONFLICT DO NOTHING"),
            SqlDialect::Sqlite => ("INSERT OR IGNORE", ""),
            SqlDialect::Mysql => ("INSERT IGNORE", ""),
        };
        let insert = format!("{verb} INTO {} ({COLUMNS}) VALUES {row}{suffix}", self.name);
        match self.dialect {
            // An error would abort the application's transaction on a shared connection.
            SqlDialect::Postgresql => {
                let block = format!("BEGIN {insert}; EXCEPTION WHEN OTHERS THEN NULL; END");
                format!("DO E'{}'", block.replace('\\', "\\\\").replace('\'', "''"))
            }
            _ => insert,
        }
    }

    fn count_marks(&self, binder: &mut Binder) -> String {
        let (schema, table) = &self.parts;
        let view = self.label_name();
        let (views, copies) = match self.dialect {
            SqlDialect::Postgresql => {
                let mut text = |value: &str| format!("CAST({} AS TEXT)", binder.bind(value));
                let views =
                    format!("COUNT(to_regclass({}))", text(&self.dialect.qualify(schema, &view)));
                let copies = schema.is_none().then(|| {
                    format!(
                        "(SELECT string_agg(CAST(CAST(t.relnamespace AS REGNAMESPACE) AS TEXT), \
                         ', ') FROM pg_class t WHERE t.relname = {} AND t.oid <> to_regclass({}) \
                         AND NOT EXISTS (SELECT 1 FROM pg_class v WHERE v.relname = {} AND \
                         v.relnamespace = t.relnamespace))",
                        text(table),
                        text(&self.name),
                        text(&view)
                    )
                });
                (views, copies)
            }
            SqlDialect::Sqlite => {
                let catalog = self.escape(&self.dialect.qualify(schema, "sqlite_master"));
                (format!("COUNT(*) FROM {catalog} WHERE name = {}", binder.bind(view)), None)
            }
            SqlDialect::Mysql => {
                let schema = binder.bind(schema.clone());
                let view = binder.bind(view);
                let tables = "COUNT(*) FROM information_schema.tables";
                let condition = format!("table_schema = COALESCE({schema}, DATABASE())");
                (format!("{tables} WHERE {condition} AND table_name = {view}"), None)
            }
        };

        let table = self.escape(&self.name);
        format!(
            "SELECT (SELECT {views}) + (SELECT COUNT(*) FROM {table} WHERE queue = '') AS marks, \
             {} AS copies, (SELECT payload FROM {table} WHERE id = '{}') AS bound",
            copies.as_deref().unwrap_or("NULL"),
            binding_id(&self.root)
        )
    }

    /// Returns a message with the remedy if a driver's error says that the table does not exist.
    /// `create` is the call that creates it in the binding's language.
    pub fn explain(&self, error: &str, create: &str) -> Option<String> {
        let is_missing = match self.dialect {
            SqlDialect::Postgresql => {
                let is_of_table = error.contains("relation \"") && !error.contains(" of relation ");
                error.contains("42P01") || (is_of_table && error.contains("\" does not exist"))
            }
            SqlDialect::Sqlite => error.contains("no such table"),
            SqlDialect::Mysql => error.contains("Table '") && error.contains("' doesn't exist"),
        };
        is_missing.then(|| {
            format!(
                "the outbox table {} does not exist; call {create}, or add outbox.schema to a \
                 migration",
                self.name
            )
        })
    }

    fn escape(&self, name: &str) -> String {
        match self.placeholder {
            ParameterStyle::Percent => name.replace('%', "%%"),
            _ => name.to_owned(),
        }
    }
}

/// Selects the rows `r` that meet the condition `rows`, unless an earlier row `e` with the same key
/// meets the condition `blocks`.
fn listing(table: &str, rows: &str, blocks: &str) -> String {
    format!(
        "SELECT r.id, r.size, r.max_waiting FROM {table} r WHERE {rows} AND r.error IS NULL AND \
         (r.key_hash IS NULL OR NOT EXISTS (SELECT 1 FROM {table} e WHERE e.key_hash = r.key_hash \
         AND e.seq < r.seq AND e.error IS NULL AND {blocks})) ORDER BY r.seq"
    )
}

/// Splits a table's name, which may start with that of a schema and a dot.
fn split_name(name: &str) -> Result<(Option<String>, String), Error> {
    let parts: Vec<_> = name.split('.').collect();
    let is_valid =
        |part: &&str| (1..=MAX_NAME).contains(&part.len()) && !part.contains(char::is_control);
    if parts.len() > 2 || !parts.iter().all(is_valid) {
        return Err(invalid_argument(format!(
            "invalid outbox table {name:?}: it must be NAME or SCHEMA.NAME, each of 1 to \
             {MAX_NAME} bytes without control characters"
        )));
    }
    Ok(match name.split_once('.') {
        Some((schema, table)) => (Some(schema.to_owned()), table.to_owned()),
        None => (None, name.to_owned()),
    })
}

/// Collects the parameters of a statement. They must be bound in the order of the text.
struct Binder {
    placeholder: ParameterStyle,
    parameters: Vec<Value>,
}

impl Binder {
    fn new(table: &OutboxTable) -> Binder {
        Binder { placeholder: table.placeholder, parameters: Vec::new() }
    }

    /// Adds a parameter, and returns its placeholder.
    fn bind(&mut self, value: impl Into<Value>) -> String {
        self.parameters.push(value.into());
        match self.placeholder {
            ParameterStyle::QuestionMark => "?".to_owned(),
            ParameterStyle::Percent => "%s".to_owned(),
            ParameterStyle::Numbered(prefix) => format!("{prefix}{}", self.parameters.len()),
        }
    }

    fn list(&mut self, values: impl IntoIterator<Item: Into<Value>>) -> String {
        values.into_iter().map(|value| self.bind(value)).collect::<Vec<_>>().join(", ")
    }

    /// Returns the contents of an `IN` list, which must not be empty.
    fn ids(&mut self, ids: &[String]) -> String {
        if ids.is_empty() { "NULL".to_owned() } else { self.list(ids.iter().cloned()) }
    }

    fn finish(self, sql: String) -> Statement {
        Statement { sql, parameters: self.parameters }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(name: &str, dialect: &str, paramstyle: &str) -> Result<String, Error> {
        let query = Query::Find(vec!["a'".to_owned(), "b".to_owned()]);
        Ok(OutboxTable::new("/shop", name, dialect, paramstyle)?.statement(&query).sql)
    }

    #[test]
    fn names_are_quoted_and_values_are_bound() {
        for (dialect, paramstyle, expected) in [
            ("postgresql", "numeric_dollar", r#""s"."a""`%" WHERE id IN ($1, $2)"#),
            ("sqlite", "qmark", r#""s"."a""`%" WHERE id IN (?, ?)"#),
            ("mysql", "format", r#"`s`.`a"``%%` WHERE id IN (%s, %s)"#),
        ] {
            let sql = search("s.a\"`%", dialect, paramstyle);
            assert_eq!(
                sql,
                Ok(format!("SELECT id, error, task, payload, options FROM {expected}"))
            );
        }
    }

    #[test]
    fn binding_keeps_its_stored_form() {
        assert_eq!(binding_id("/shop"), "in_use_84e3d5fdd583");
    }

    #[test]
    fn invalid_names_are_rejected() {
        for name in ["", "a.", "a.b.c", "a\0", &"a".repeat(64)] {
            assert!(search(name, "sqlite", "qmark").is_err(), "{name:?}");
        }
    }

    #[test]
    fn table_keeps_its_stored_form() {
        let table = OutboxTable::new("/shop", "outbox", "sqlite", "qmark").expect("a valid table");
        let schema = table.schema();
        let names = schema.lines().filter_map(|line| line.split_whitespace().next());
        let columns: Vec<_> = names.filter(|name| name.starts_with(char::is_lowercase)).collect();
        assert_eq!(
            columns.join(" "),
            "seq id queue task payload options key_hash max_waiting size created_ms error"
        );
    }
}
