export default {
  dialect: 'postgresql',
  schema: './schema.js',
  out: process.env.OUT || './out',
  dbCredentials: { url: process.env.URL },
}
