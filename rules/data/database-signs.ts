/** Lists the files by which the folders of well-known databases are recognised. */

export const JETSTREAM = 'NATS JetStream'
/** A database, and the entries that one of its folders has. SQLite is made for several writers. */
export const DATABASE_SIGNS: readonly (readonly [database: string, ...entries: string[]])[] = [
  ['PostgreSQL', 'PG_VERSION', 'global'],
  ['MariaDB', 'aria_log_control'],
  ['MySQL', 'ibdata1'],
  ['MySQL', 'mysql.ibd'],
  ['MongoDB', 'WiredTiger'],
  ['Redis', 'dump.rdb'],
  ['Redis', 'appendonly.aof'],
  ['Redis', 'appendonlydir'],
  ['etcd', 'snap', 'wal'],
  ['SQL Server', 'master.mdf'],
  ['Elasticsearch', 'node.lock', '_state'],
  ['ClickHouse', 'metadata', 'store', 'uuid'],
  ['Cassandra', 'commitlog', 'saved_caches'],
  ['CouchDB', '_dbs.couch'],
  ['InfluxDB', 'influxd.bolt'],
  ['Prometheus', 'chunks_head', 'wal'],
  ['Neo4j', 'neostore'],
  ['Kafka', 'meta.properties', 'recovery-point-offset-checkpoint'],
  [JETSTREAM, '$G'],
  [JETSTREAM, 'meta.inf', 'meta.sum', 'msgs'],
  ['RocksDB', 'CURRENT', 'IDENTITY', 'LOCK'],
]
