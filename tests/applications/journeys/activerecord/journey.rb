require 'logger'
require 'active_record'
require 'active_record/fixtures'

ActiveSupport::Deprecation.silenced = true
ActiveRecord::Migration.verbose = false
NODES = ENV['URLS'].split
FAILURES = []

class Keeper < ActiveRecord::Base; has_many :hives; end
class Hive < ActiveRecord::Base; belongs_to :keeper; end
class Jar < ActiveRecord::Base; end

def step(name)
  ActiveRecord::Base.establish_connection(NODES.rotate!.first)
  yield ActiveRecord::Base.connection
rescue StandardError => e
  FAILURES << name
  puts "FAILED #{name}: #{e.class} #{e.message}"
end

def expect(actual, wanted) = actual == wanted || raise("#{actual.inspect} is not #{wanted.inspect}")
def dump(connection) = ActiveRecord::SchemaDumper.dump(connection, StringIO.new).string
def migrations = ActiveRecord::MigrationContext.new('migrations', ActiveRecord::SchemaMigration)

step('migrate') { migrations.migrate }
step('write') do
  keeper = Keeper.create!(name: 'Ann', tags: %w[a b], ip: '10.0.0.1', hives: [Hive.new(age: 2.days), Hive.new(kg: 3)])
  keeper.with_lock { keeper.update!(info: { a: 1 }) }
  Jar.create!(text: 'x')
  Keeper.upsert_all([{ name: 'Ann', created_at: Time.now, updated_at: Time.now }], unique_by: :name)
end
step('read') do
  expect Hive.joins(:keeper).group(:name).sum(:kg), { 'Ann' => 4.5 }
  expect Keeper.eager_load(:hives).order('hives.kg').limit(1).first.hives.size, 2
  expect Hive.first.age, 2.days
  expect Hive.new.slice(:n, :f, :ok, :day).values, [-1, 0.5, true, Date.new(2020, 1, 2)]
  Hive.where(id: 1).explain
end
step('case-insensitive uniqueness') do
  Keeper.validates :name, uniqueness: { case_sensitive: false }
  expect Keeper.new(name: 'ANN').valid?, false
  Keeper.clear_validators!
end
step('prepared statement after ALTER') do
  Hive.find(1)
  PG.connect(NODES.last).exec('ALTER TABLE hives ADD extra int')
  Hive.find(1)
end
step('schema dump and load') do |connection|
  schema = dump(connection)
  expect schema[/Could not.*\n.*/], nil
  eval schema
  expect dump(connection), schema
end
step('fixtures') { ActiveRecord::FixtureSet.create_fixtures('fixtures', %w[hives keepers]) }
step('foreign keys after fixtures') do
  expect Hive.first.keeper.name, 'Zed'
  Keeper.delete_all
  expect Hive.count, 0
end
step('truncate') { |connection| connection.truncate_tables(*connection.tables) }
step('reset', &:reset!)
step('roll back') do |connection|
  migrations.migrate(0)
  expect connection.table_exists?(:hives), false
end
exit FAILURES.empty?
