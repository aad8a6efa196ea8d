/** The fields of a record, as `records.py` writes them. */
public record Row(int id, String user, String country, double price, String at, String text) {}
