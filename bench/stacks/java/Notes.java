import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import com.zaxxer.hikari.HikariDataSource;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.StringJoiner;
import java.util.concurrent.Executors;

/** The API of ../api.toml on PostgreSQL, through HikariCP. pgJDBC finds the primary among the hosts. */
public class Notes {
    static final String URL = "jdbc:postgresql://pg1,pg2,pg3/postgres?targetServerType=primary&user=postgres&password=example-password";
    static final HikariDataSource pool = new HikariDataSource();

    public static void main(String[] arguments) throws Exception {
        createTable();
        pool.setJdbcUrl(URL);
        if (System.getenv("SETTINGS").equals("tuned")) {
            pool.addDataSourceProperty("socketTimeout", "2");
            pool.addDataSourceProperty("connectTimeout", "1");
            pool.setConnectionTimeout(2000);
            pool.setValidationTimeout(1000);
        }
        var server = HttpServer.create(new InetSocketAddress(8000), 128);
        server.createContext("/notes", Notes::answer);
        server.setExecutor(Executors.newCachedThreadPool());
        server.start();
    }

    /** Waits for the database, and creates the table. */
    static void createTable() throws InterruptedException {
        while (true) {
            try (var connection = DriverManager.getConnection(URL)) {
                connection.createStatement().execute("create table if not exists notes (title text)");
                return;
            } catch (SQLException error) {
                System.err.println(error);
                Thread.sleep(1000);
            }
        }
    }

    static void answer(HttpExchange exchange) throws IOException {
        try {
            if (exchange.getRequestMethod().equals("POST")) {
                addTitle(exchange.getRequestURI().getPath().substring("/notes/".length()));
                send(exchange, 201, "{}");
            } else {
                send(exchange, 200, listNotes());
            }
        } catch (SQLException error) {
            send(exchange, 500, error.toString());
        }
    }

    static void addTitle(String title) throws SQLException {
        try (var connection = pool.getConnection(); var insert = connection.prepareStatement("insert into notes values (?)")) {
            insert.setString(1, title);
            insert.execute();
        }
    }

    static String listNotes() throws SQLException {
        try (var connection = pool.getConnection(); var select = connection.prepareStatement("select to_json(notes) from notes")) {
            var notes = new StringJoiner(",", "[", "]");
            var rows = select.executeQuery();
            while (rows.next()) {
                notes.add(rows.getString(1));
            }
            return notes.toString();
        }
    }

    static void send(HttpExchange exchange, int status, String text) throws IOException {
        try (exchange) {
            byte[] body = text.getBytes();
            exchange.sendResponseHeaders(status, body.length);
            exchange.getResponseBody().write(body);
        }
    }
}
