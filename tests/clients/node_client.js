// Uses node-postgres with the nodes whose URLs are the arguments.
const assert = require("node:assert/strict");
const { Pool } = require("pg");

async function main() {
  const [writer, reader] = process.argv.slice(2).map((connectionString) => new Pool({ connectionString }));
  await writer.query("CREATE TABLE note (id integer PRIMARY KEY, at timestamptz, body jsonb, tags text[], raw bytea)");
  const notes = [1, 2, 3].map((id) => ({ id, at: new Date(id), body: { id }, tags: ['"'], raw: Buffer.from([0, id]) }));
  const text = "INSERT INTO note VALUES ($1, $2, $3, $4, $5)";
  await Promise.all(notes.map((note) => writer.query({ name: "add", text, values: Object.values(note) })));
  await assert.rejects(writer.query(text, Object.values(notes[0])), { code: "23505", constraint: "note_pkey" });
  assert.deepEqual((await reader.query("SELECT * FROM note WHERE id > $1 ORDER BY id", [0])).rows, notes);
  const results = await reader.query("DELETE FROM note WHERE id = 1; SELECT * FROM note");
  assert.deepEqual(results.map((result) => result.rowCount), [1, 2]);
  await Promise.all([writer.end(), reader.end()]);
  console.log("passed");
}

main();
