// PostgreSQL's JDBC driver at a console; run by drivers.t.  Prints a line for each
// check: "ok NAME" or "not ok NAME: why".
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;

public class JdbcAtConsole {
    private interface Question {
        Object ask() throws SQLException;
    }

    private static void check(String name, String want, Question question) {
        String got;
        try {
            got = String.valueOf(question.ask());
        } catch (SQLException | RuntimeException error) {
            got = error.toString().replace('\n', ' ');
        }
        System.out.println(got.equals(want) ? "ok " + name : "not ok " + name + ": got " + got + ", want " + want);
    }

    /** These columns of all rows. */
    private static List<String> rows(ResultSet result, String... columns) throws SQLException {
        List<String> rows = new ArrayList<>();
        while (result.next()) {
            List<String> row = new ArrayList<>();
            for (String column : columns)
                row.add(result.getString(column));
            rows.add(String.join(" ", row));
        }
        return rows;
    }

    private static String sqlState(Connection connection, String text) {
        try (Statement statement = connection.createStatement()) {
            statement.execute(text);
            return "none";
        } catch (SQLException error) {
            return error.getSQLState();
        }
    }

    private static void metaData(DatabaseMetaData about) {
        check("getTables", "[keys TABLE]", () -> rows(about.getTables(null, "public", "keys", null), "TABLE_NAME", "TABLE_TYPE"));
        check("getColumns", "[lease int8, key text]",
              () -> rows(about.getColumns(null, "public", "lease_keys", "%"), "COLUMN_NAME", "TYPE_NAME"));
        check("getSchemas", "true", () -> rows(about.getSchemas(), "TABLE_SCHEM").contains("public"));
        check("getPrimaryKeys", "[]", () -> rows(about.getPrimaryKeys(null, "public", "keys"), "COLUMN_NAME"));
        check("getIndexInfo", "[]", () -> rows(about.getIndexInfo(null, "public", "keys", false, true), "INDEX_NAME"));
        check("getImportedKeys", "[]", () -> rows(about.getImportedKeys(null, "public", "keys"), "FK_NAME"));
        check("getTypeInfo", "true", () -> rows(about.getTypeInfo(), "TYPE_NAME").contains("text"));
        check("getSQLKeywords", "true", () -> about.getSQLKeywords().contains("abort"));
        check("getFunctions", "[]", () -> rows(about.getFunctions(null, "public", "%"), "FUNCTION_NAME"));
    }

    private static void queries(Connection connection) throws SQLException {
        try (PreparedStatement some = connection.prepareStatement("SELECT key, version, version = 1 AS is_first FROM keys WHERE key > ?")) {
            some.setString(1, "/app/a");
            for (int round = 1; round <= 7; round++)        // from the fifth on with a name, and binary columns
                check("parameters, round " + round, "[/app/b 1 t, /app/c 1 t]",
                      () -> rows(some.executeQuery(), "key", "version", "is_first"));
            some.setString(1, "/app/c");
            check("a key that app may not read", "[]", () -> rows(some.executeQuery(), "key"));
        }
        check("an error", "42P01", () -> sqlState(connection, "SELECT * FROM nothing"));
        check("a write without the right to it", "42501", () -> sqlState(connection, "PUT '/other' 'x'"));

        connection.setAutoCommit(false);
        try (Statement parts = connection.createStatement()) {
            parts.setFetchSize(2);          // a portal that is suspended after two rows
            check("setFetchSize", "[/app/a, /app/b, /app/c]", () -> rows(parts.executeQuery("SELECT key FROM keys"), "key"));
        }
        connection.commit();
        check("isValid", "true", () -> connection.isValid(30));
    }

    public static void main(String[] arguments) throws SQLException {
        String url = "jdbc:postgresql://" + System.getenv("PGHOST") + ":" + System.getenv("PGPORT") + "/claviger?sslmode=disable";
        try (Connection connection = DriverManager.getConnection(url, System.getenv("PGUSER"), System.getenv("PGPASSWORD"))) {
            System.out.println("# JDBC driver " + connection.getMetaData().getDriverVersion());
            metaData(connection.getMetaData());
            queries(connection);
        }
    }
}
