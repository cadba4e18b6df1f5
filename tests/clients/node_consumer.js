// Prints the first transaction of a slot with pg-logical-replication, which acknowledges each message.
const { LogicalReplicationService, PgoutputPlugin, Wal2JsonPlugin } = require("pg-logical-replication");

const [connectionString, format] = process.argv.slice(2);
const service = new LogicalReplicationService({ connectionString });
const plugin =
  format === "pgoutput" ? new PgoutputPlugin({ protoVersion: 1, publicationNames: ["p"] }) : new Wal2JsonPlugin();
service.on("data", async (lsn, message) => {
  if (message.new) console.log(message.new.k);
  if (message.change) console.log(message.change[0].columnvalues[0]);
  if (message.change || message.tag === "commit") {
    await service.acknowledge(lsn);
    await service.stop();
  }
});
service.subscribe(plugin, "s");
