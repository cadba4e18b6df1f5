require './config/environment'

Redmine::DefaultData::Loader.load('en')
User.find(1).update_columns(must_change_passwd: false)
ActionMailer::Base.perform_deliveries = false
ActionController::Base.allow_forgery_protection = false
BROWSER = ActionDispatch::Integration::Session.new(Rails.application)

def visit(verb, path, shows: '', **params)
  BROWSER.send(verb, path, params: params)
  response = BROWSER.response
  raise "#{verb} #{path}: #{response.status}" unless response.status < 400 && response.body.include?(shows)
end

visit :post, '/login', username: 'admin', password: 'admin'
visit :post, '/projects', project: { name: 'Shed', identifier: 'shed' }
visit :post, '/projects', project: { name: 'Roof', identifier: 'roof', parent_id: Project.first.id }
field = { name: 'kg', field_format: 'float', is_for_all: 1, is_filter: 1, tracker_ids: [1] }
visit :post, '/custom_fields', type: 'IssueCustomField', custom_field: field
leak = { subject: 'Roof leaks', tracker_id: 1, estimated_hours: 2, custom_field_values: { 1 => '2.5' } }
visit :post, '/projects/shed/issues', issue: leak
visit :post, '/projects/shed/issues', issue: { subject: 'Buy tar', tracker_id: 1, parent_issue_id: 1 }
visit :patch, '/issues/2', issue: { notes: 'done', done_ratio: 50 }
work = { issue_id: 2, hours: 1.5, activity_id: TimeEntryActivity.first.id, spent_on: Date.today }
visit :post, '/time_entries', time_entry: work
visit :put, '/projects/shed/wiki/Wiki', content: { text: 'about tar' }
visit :get, '/search?q=TAR', shows: 'Buy '
filter = 'set_filter=1&cf_1=%3E%3D2&t[]=cf_1&t[]=spent_hours&group_by=status&sort=total_spent_hours,cf_1'
visit :get, "/issues?#{filter}", shows: 'Roof leaks'
%w[
  /my/page /projects /projects/shed /issues/1 /issues/2 /activity /projects/shed/issues/gantt
  /projects/shed/issues/calendar /projects/shed/issues/report /time_entries /issues.csv /users /admin/info
  /time_entries/report?criteria[]=user&columns=week /workflows /projects/shed/settings
].each { |path| visit :get, path }

%w[bo BO].each do |login|
  user = { login: login, firstname: 'B', lastname: 'O', mail: "#{login}@example.invalid", password: 'test-Only-1' }
  visit :post, '/users', user: user
end
raise 'a duplicate login was accepted' unless User.where("lower(login) = 'bo'").pluck(:login) == ['bo']

visit :delete, '/issues/1', todo: 'destroy'
raise 'the issues remain' unless Issue.count.zero?
