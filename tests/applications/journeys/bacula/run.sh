# A full and an incremental backup use one node. A director on another restores, browses and purges them.
VERSION=9.6.7
install() {
    from_debian liblzo2-2
    unpack_with_dependencies bacula-{director,director-pgsql,sd,fd,console} dbconfig-no-thanks
}
. "$(dirname "$0")/../common.sh"

overlay_usr
mkdir -p state volumes files/cellar
FOLDERS="WorkingDirectory = $PWD/state; PidDirectory = $PWD/state"
echo 'Director { Name = dir; Address = 127.0.0.1; Password = p }' >bconsole.conf
cat >fd.conf <<EOF
FileDaemon { Name = fd; $FOLDERS }
Messages { Name = log; Director = dir = all }
Director { Name = dir; Password = p }
EOF
cat >sd.conf <<EOF
Storage { Name = sd; $FOLDERS }
Director { Name = dir; Password = p }
Messages { Name = log; Director = dir = all }
Device { Name = disk; MediaType = File; ArchiveDevice = $PWD/volumes; LabelMedia = yes; RandomAccess = yes
    AutomaticMount = yes; RemovableMedia = no }
EOF

direct() {
    cat >dir.conf <<EOF
Director { Name = dir; Password = p; QueryFile = /dev/null; Messages = log; $FOLDERS }
Catalog { Name = catalog; DBName = $PGDATABASE; DBAddress = $PGHOST; DBPort = $PGPORT; User = $PGUSER; Password = "" }
Messages { Name = log; Append = $PWD/director.log = all; Catalog = all }
Client { Name = fd; Address = 127.0.0.1; Password = p; Catalog = catalog }
Storage { Name = sd; Address = 127.0.0.1; Password = p; Device = disk; MediaType = File }
Pool { Name = pool; PoolType = Backup; LabelFormat = volume }
FileSet { Name = files; Include { Options { Signature = MD5 }; File = $PWD/files } }
JobDefs { Name = any; Client = fd; FileSet = files; Storage = sd; Pool = pool; Messages = log }
Job { Name = save; Type = Backup; JobDefs = any; Accurate = yes }
Job { Name = fetch; Type = Restore; JobDefs = any; Where = $PWD/restored }
EOF
    bacula-dir -f -c ./dir.conf &
    director=$!
    await console version
}

console() {
    printf '%s\n' "$@" | bconsole -c ./bconsole.conf | tee -a console.log
}

db_name=$PGDATABASE sh /usr/share/bacula-director/make_postgresql_tables -v ON_ERROR_STOP=1
bacula-fd -f -c ./fd.conf &
bacula-sd -f -c ./sd.conf &
use_node 1
direct
for n in $(seq 200); do
    echo "$n" >"files/cellar/Faß $n"
done
console 'run job=save level=Full yes' wait
rm files/cellar/*7
echo cider >files/new
console 'run job=save level=Incremental yes' wait
kill $director
wait $director || true

use_node 2
direct
console 'restore client=fd current select all done yes' wait
diff -r files "restored$PWD/files"
expect "SELECT string_agg(jobstatus, '') FROM job" TTT
console .bvfs_update ".bvfs_lsfiles jobid=1,2 path=$PWD/files/cellar/" | grep -c Faß | grep -x 180
console 'list jobs' 'list jobtotals' 'llist volumes' 'list files jobid=2' 'prune files client=fd yes' 'purge volume=volume0001'
expect 'SELECT count(*) FROM file' 0
dbcheck -b -f -c ./dir.conf
! grep -E 'ERROR|[Qq]uery failed|Fatal' director.log console.log
