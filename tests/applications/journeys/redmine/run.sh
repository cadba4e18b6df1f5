# Migrations on one node, and a journey through the controllers on another.
VERSION=5.0.4
install() {
    from_debian ruby-pg $(apt-cache depends redmine | awk '/^ *\|?Depends: ruby/ {print $2}')
    apt-get download redmine  # installing it would configure a database
    dpkg -x redmine_*.deb root
}
. "$(dirname "$0")/../common.sh"

JOURNEY=$PWD/journey.rb
export RAILS_ENV=production SECRET_KEY_BASE=journey REDMINE_LANG=en RUBYOPT=-W0 SCHEMA=$PWD/schema.rb
cd "$DIR/root/usr/share/redmine"
rm -rf Gemfile.lock instances config/database.yml
mkdir -p instances/default/{config,log,tmp,files} log tmp
echo "production: {adapter: postgresql}" | tee config/database.yml >instances/default/config/database.yml
echo "gem 'pg'" >Gemfile.local
bundle install --local --quiet
rake db:migrate
use_node 1
ruby "$JOURNEY"
