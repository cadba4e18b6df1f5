import assert from "node:assert/strict";
import { EntityGenerator } from "@mikro-orm/entity-generator";
import { Migrator } from "@mikro-orm/migrations";
import { defineEntity, LockMode, MikroORM, p, UniqueConstraintViolationException } from "@mikro-orm/postgresql";

async function onNode(node, isChanged, step) {
  const Tag = defineEntity({ name: "Tag", properties: { id: p.integer().primary(), name: p.string().unique() } });
  const Author = defineEntity({
    name: "Author",
    comment: "Who writes",
    properties: {
      id: p.uuid().primary().defaultRaw("gen_random_uuid()"),
      name: p.string().length(isChanged ? 80 : 40).unique(),
      mood: p.enum(isChanged ? ["glad", "calm", "sad"] : ["glad", "sad"]).nativeEnumName("mood").default("glad"),
      profile: p.json().nullable(),
      aliases: p.array().nullable(),
      joined: p.datetime().defaultRaw("now()"),
      books: () => p.oneToMany(Book).mappedBy("author"),
    },
  });
  const Book = defineEntity({
    name: "Book",
    properties: {
      id: p.bigint().primary(),
      title: p.text(),
      price: p.decimal().precision(isChanged ? 10 : 8).scale(2),
      state: p.enum(isChanged ? ["draft", "sold", "lost"] : ["draft", "sold"]).default("draft"),
      version: p.integer().version(),
      author: () => p.manyToOne(Author).deleteRule("cascade"),
      tags: () => p.manyToMany(Tag),
      ...(isChanged && { pages: p.integer().default(100).index() }),
    },
    indexes: [{ properties: ["title"], type: "fulltext" }],
    checks: [{ name: "book_has_price", expression: "price >= 0" }],
  });
  const orm = await MikroORM.init({
    clientUrl: process.env.URLS.split(" ")[node].replace(/[^/]*$/, "library"),
    entities: [Author, Book, Tag],
    extensions: [Migrator, EntityGenerator],
    migrations: { emit: "cjs", snapshot: false },
  });
  await step({ orm, em: orm.em.fork(), Author, Book, Tag });
  await orm.close();
}

await onNode(0, false, async ({ orm, em, Author, Book, Tag }) => {
  await orm.schema.create();
  assert.equal(await orm.schema.getUpdateSchemaSQL(), "");
  const author = em.create(Author, { name: "Ann", profile: { home: { floor: 3 } }, aliases: ["a", "b c"] });
  const tags = ["old", "new"].map((name) => em.create(Tag, { name }));
  const books = ["Red roofs", "Blue doors", "Sheds"].map((title) => em.create(Book, { title, price: "5", author, tags }));
  await em.flush();
  books.forEach((book, n) => (book.price = `${n}.50`));
  await em.flush();
  await em.upsertMany(Tag, [{ name: "old" }, { name: "rare" }]);
  await assert.rejects(em.insert(Tag, { name: "old" }), UniqueConstraintViolationException);
});

await onNode(1, true, async ({ orm, em, Author, Book }) => {
  await orm.migrator.create();
  assert.equal((await orm.migrator.up()).length, 1);
  assert.equal(await orm.schema.getUpdateSchemaSQL(), "");
  assert.equal(await em.count(Author, { profile: { home: { floor: { $gt: 2 } } }, aliases: { $contains: ["b c"] } }), 1);
  await em.transactional(async (inner) => {
    const book = await inner.findOne(Book, { title: { $fulltext: "roofs" } }, { lockMode: LockMode.PESSIMISTIC_WRITE });
    book.state = "lost";
  });
});

await onNode(2, true, async ({ orm, em, Author, Book, Tag }) => {
  const page = { populate: ["author", "tags"], strategy: "joined", orderBy: { price: "asc" }, limit: 2 };
  const [books, total] = await em.findAndCount(Book, { tags: { name: "old" } }, page);
  assert.equal(total, 3);
  assert.deepEqual(
    books.map((book) => [book.price, book.state, book.version, book.pages, book.tags.length]),
    [["0.50", "lost", 3, 100, 2], ["1.50", "draft", 2, 100, 2]],
  );
  const generated = (await orm.entityGenerator.generate()).join("\n");
  console.log(generated);
  for (const part of [/Who writes/, /calm/, /LOST/, /manyToMany/i, /cascade/]) assert.match(generated, part);
  await em.nativeDelete(Author, {});
  assert.equal(await em.count(Book), 0);
  await orm.schema.clear();
  assert.equal(await em.count(Tag), 0);
  await orm.schema.refresh();
  await orm.schema.dropDatabase();
});
