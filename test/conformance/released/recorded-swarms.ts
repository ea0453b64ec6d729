/**
 * Fills the quickstart's swarm with the objects that `main.ts` records. `released.test.ts` and
 * `test/e2e/released-backup.test.ts` look for these names and contents. Add an object here for each
 * new kind of stored data.
 */
import { RECORDED_FOLDER } from './released.ts'

const SHOP = `services:
  db:
    image: hello:1
    stop_grace_period: 1s
    volumes: ["rows:/rows"]
    secrets: [pw]
    healthcheck: { test: ["CMD", "true"], interval: 1s }
    command: ["sh", "-c", "test -f /rows/a || echo first-row >/rows/a; exec sleep 1000000"]
    deploy: { placement: { constraints: ["node.hostname==h2"] } }
  loose:
    image: hello:1
    stop_grace_period: 1s
    volumes: ["notes:/notes"]
    command: ["sh", "-c", "test -f /notes/a || echo first-note >/notes/a; exec sleep 1000000"]
  migrate: { image: "hello:1", command: ["true"], depends_on: { db: { condition: service_healthy } } }
  web:
    image: hello:1
    stop_grace_period: 1s
    environment: { VERSION: "\${V}" }
    ports: ["8081:80", "127.0.0.1:8082:80"]
    configs: [site]
    depends_on: { migrate: { condition: service_completed_successfully } }
    labels: { größe: "大" }
    deploy: { replicas: 2 }
    x-tsswarm: { max_unavailable: 1, placement: { strategy: binpack } }
volumes: { rows: {}, notes: {} }
secrets: { pw: { file: ./pw } }
configs: { site: { file: ./site.conf } }
`

const PREVIEW = `services:
  web: { image: "hello:1", stop_grace_period: 1s, volumes: ["tmp:/d"] }
volumes: { tmp: {} }
`

const SAFE = `services:
  db:
    image: hello:1
    stop_grace_period: 1s
    volumes: ["rows:/rows"]
    environment: { VERSION: "\${V}" }
    command: ["sh", "-c", "test -f /rows/a || echo first-row >/rows/a; echo $$VERSION >/rows/version; sync; exec sleep 1000000"]
  clean:
    image: hello:1
    volumes: ["rows:/rows"]
    command: ["sh", "-c", "echo cleaned-row >/rows/a"]
    deploy: { replicas: 0 }
    x-tsswarm: { cleans_previews: true }
volumes: { rows: { x-tsswarm: { size: 256m } } }
`

/** The files in the folder in which the scripts run. */
export const FILES: Readonly<Record<string, string>> = {
  'shop.yaml': SHOP,
  'preview.yaml': PREVIEW,
  'safe.yaml': SAFE,
  'site.conf': 'listen 80\n',
  Dockerfile: 'FROM hello:1\nCOPY site.conf /\n',
}

const UNTIL_STATUS = `until_status() {
  until tsswarm volume status --json "$1" | grep -q "$2"; do sleep 2; done
}`

/** This script creates one object of each kind, and writes `swarm.backup` to the folder `$OUT`. */
export const FILL_SWARM: string = `${UNTIL_STATUS}
serve() { name=$1; shift; tsswarm service create --quiet --name "$name" --stop-grace-period 1s "$@"; }

echo one >pw; V=1 tsswarm stack deploy --quiet --file shop.yaml shop
echo two >pw; V=2 tsswarm stack deploy --quiet --file shop.yaml shop
tsswarm stack env update shop 'GREETING=grüß dich'
tsswarm stack deploy --quiet --file preview.yaml --expires 365d shop-pr-1

tsswarm network create --driver overlay --attachable app
tsswarm network create --driver overlay --opt encrypted sealed
tsswarm build --tag shop:7 .
serve built --replicas 2 --route built.test:80,compress,max-body=1m shop:7
serve everywhere --mode global --network app hello:1
serve fenced --disconnect-stop-after 60s hello:1
serve elastic --autoscale min=1,max=3,cpu=0.5 hello:1
serve nightly --schedule '0 3 * * *' --timezone Europe/Berlin hello:1 true
serve ledger --mount source=ledger,target=/d hello:1 \\
  sh -c 'test -f /d/a || echo first-entry >/d/a; sync; exec sleep 1000000'

tsswarm role create --allow service:read,logs --allow node:read support
tsswarm token create --role deploy --stack shop --grant host-path=/srv/data ci >/dev/null
tsswarm token create --role support desk >/dev/null
tsswarm token create --role deploy --stack 'shop-pr-*' --trust-issuer https://127.0.0.1:9 \\
  --trust-audience shop --trust-claim sub=shop pipeline
tsswarm notify add --type webhook --kind backup --failures-only monitor http://127.0.0.1:9

tsswarm network create --driver bridge mine
tsswarm volume create --label keep=yes data
tsswarm run --name ended --volume data:/data hello:1 sh -c 'echo kept >/data/file'
tsswarm run --detach --name solo --network mine --publish 8083:80 --volume data:/data hello:1

tsswarm volume update --snapshots --size 256m --standbys 1 --interval 5s shop_notes
tsswarm volume update --mirrors 1 --size 256m ledger
until_status shop_notes TakenAt
until_status ledger in-sync
printf throwaway | tsswarm secret create backup_pw -
tsswarm volume update --backup-to ${RECORDED_FOLDER}/backups --password-secret backup_pw \\
  --backup-interval 24h --keep-daily 7 --backup-stop shop_rows
tsswarm volume backup --quiet shop_rows
until_status shop_rows CheckedAt
TSSWARM_BACKUP_PASSWORD=throwaway tsswarm backup create "$OUT/swarm.backup"
`

/**
 * This script gives a stack checkpoints and a preview with its data. It then backs the swarm up, and
 * writes the recovery file to `$OUT`.
 */
export const FILL_PRODUCTION: string = `${UNTIL_STATUS}
tsswarm swarm update --production --yes --backup-to ${RECORDED_FOLDER}/store \\
  --recovery-file "$OUT/production-recovery.txt"
V=1 tsswarm stack deploy --quiet --file safe.yaml safe
until_status safe_rows LastID
until_status safe_rows in-sync
V=2 tsswarm stack deploy --quiet --file safe.yaml safe
V=3 tsswarm stack deploy --quiet --file safe.yaml --expires 365d --data-from safe safe-pr-1
tsswarm stack timeline --json safe >"$OUT/production-timeline.json"
until tsswarm volume backup --quiet safe_rows; do sleep 2; done
until tsswarm backup run --quiet; do sleep 2; done
`
