import java.sql.*;

/** Prints the node that the JDBC driver chooses for each URL. */
public class JdbcPrimary {
    public static void main(String[] urls) throws SQLException {
        for (String url : urls) {
            try (var connection = DriverManager.getConnection(url)) {
                var rows = connection.createStatement().executeQuery("SELECT exdb_status() -> 'cluster' ->> 'node_id'");
                rows.next();
                System.out.println(rows.getString(1));
            }
        }
    }
}
