import java.math.BigDecimal;
import java.sql.*;
import java.util.*;

/** Uses the JDBC driver with the nodes whose URLs are the arguments. */
public class JdbcClient {
    static final Timestamp SOLD = Timestamp.valueOf("2024-02-29 12:00:00.5");

    public static void main(String[] urls) throws SQLException {
        try (var writer = DriverManager.getConnection(urls[0]); var reader = DriverManager.getConnection(urls[1])) {
            write(writer);
            read(reader);
            describe(reader.getMetaData());
        }
        System.out.println("passed");
    }

    static void write(Connection connection) throws SQLException {
        expect(Connection.TRANSACTION_READ_COMMITTED, connection.getTransactionIsolation());
        connection.createStatement().execute(
            "CREATE TABLE item (id serial PRIMARY KEY, name text, price numeric(8,2), sold timestamp)");
        connection.setAutoCommit(false);
        var insert = connection.prepareStatement(
            "INSERT INTO item (name, price, sold) VALUES (?, ?, ?)", Statement.RETURN_GENERATED_KEYS);
        for (int n = 0; n < 3; n++) {
            insert.setString(1, "item " + n);
            insert.setBigDecimal(2, new BigDecimal(n + ".50"));
            insert.setTimestamp(3, SOLD);
            insert.addBatch();
        }
        insert.executeBatch();
        expect(List.of(1, 2, 3), column(insert.getGeneratedKeys(), "id"));
        connection.commit();
    }

    /** The driver switches to a named statement and binary results at the fifth execution. */
    static void read(Connection connection) throws SQLException {
        connection.setAutoCommit(false);
        var select = connection.prepareStatement("SELECT * FROM item WHERE id > ? ORDER BY id");
        select.setFetchSize(1);
        select.setLong(1, 1);
        for (int n = 0; n < 4; n++) {
            expect(List.of(new BigDecimal("1.50"), new BigDecimal("2.50")), column(select.executeQuery(), "price"));
            expect(List.of(SOLD, SOLD), column(select.executeQuery(), "sold"));
        }
        expect("numeric", select.getMetaData().getColumnTypeName(3));
        connection.setAutoCommit(true);
        expect(true, connection.isValid(30));
    }

    static void describe(DatabaseMetaData data) throws SQLException {
        expect(List.of("item"), column(data.getTables(null, "public", "item", null), "TABLE_NAME"));
        expect(List.of("id", "name", "price", "sold"), column(data.getColumns(null, null, "item", "%"), "COLUMN_NAME"));
    }

    static List<Object> column(ResultSet rows, String name) throws SQLException {
        var values = new ArrayList<Object>();
        while (rows.next()) {
            values.add(rows.getObject(name));
        }
        return values;
    }

    static void expect(Object wanted, Object found) {
        if (!wanted.equals(found)) {
            throw new AssertionError("expected " + wanted + ", found " + found);
        }
    }
}
