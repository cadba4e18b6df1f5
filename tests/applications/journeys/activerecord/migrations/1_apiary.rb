class Apiary < ActiveRecord::Migration[6.1]
  def change
    create_table(:keepers, comment: 'people') do |t|
      t.string :name, null: false, default: '', index: { unique: true }
      t.jsonb :info, default: {}
      t.string :tags, array: true, default: []
      t.inet :ip
      t.integer :lock_version, default: 0
      t.timestamps
    end
    create_table(:hives) do |t|
      t.references :keeper, foreign_key: { on_delete: :cascade }
      t.decimal :kg, precision: 6, scale: 2, default: 1.5
      t.integer :n, default: -1
      t.float :f, default: 0.5
      t.boolean :ok, default: true
      t.date :day, default: '2020-01-02'
      t.binary :photo
      t.interval :age
      t.time :at
      t.text :note, comment: 'free'
      t.datetime :seen, default: -> { 'CURRENT_TIMESTAMP' }
      t.check_constraint 'kg > 0', name: 'kg_pos'
    end
    create_table(:jar, id: :uuid) { |t| t.string :label, limit: 9 }
    add_index :hives, %i[kg n], order: { kg: :desc }, where: 'ok'
    up_only { add_index :keepers, 'lower(name)', name: 'by_lower' }
    rename_column :jar, :label, :text
    rename_table :jar, :jars
    change_column_null :hives, :n, false, 0
  end
end
