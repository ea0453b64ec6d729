/** Defines the steps of `bench/day.ts`, and the requirements of each step. */
import { sleep } from '../../deploy/quickstart/cluster.ts'
import { formatLoss } from '../../rules/data/loss.ts'
import { asJson, asList } from '../../test/e2e/cluster.ts'
import { DROP_INS, NODES, type Site } from './site.ts'
import { TABLES, type Table, type Tally } from './tally.ts'

export type Tallies = Readonly<Record<Table | 'page', Tally>>

export type Day = {
  readonly site: Site
  /** The release archive of this checkout. */
  readonly archive: string
  /** Runs `act`, waits until the swarm has settled, and adds a row to the table of results. */
  readonly measure: (name: string, act: () => Promise<unknown>) => Promise<Tallies>
  /** Records a requirement for the step that was measured last. */
  readonly check: (claim: string, holds: boolean) => void
}

const SILENT_MS_MAX = 5_000
const MIRRORED_SILENT_MS_MAX = 3_000
const FAILOVER_MS_MAX = 15_000
const SLOW_START_S = 30
/** After this time, the managers would have failed over from a host that had crashed. */
const LONG_REBOOT_MS = 70_000

export const STEPS: Readonly<Record<string, (day: Day) => Promise<void>>> = {
  upgrade,
  deploy,
  mirror,
  drain,
  reboot,
  powercut,
  restore,
}

async function upgrade(day: Day): Promise<void> {
  const { site, archive, measure, check } = day
  const home = await site.getHome('orders')
  const listDatabases = async (): Promise<string> =>
    (await site.listRunning({ service: ['shop_db', 'shop_redis'] }))
      .map(({ ID }) => ID)
      .sort()
      .join()
  const before = await listDatabases()
  await site.hosts.runBeside(
    home,
    `start=$(systemctl cat tsswarm | sed -n 's/^ExecStart=//p')
    printf '[Service]\\nExecStart=\\nExecStart=/bin/sh -c "sleep ${SLOW_START_S}; exec %s"\\n' "$start" >${DROP_INS}/slow.conf
    systemctl daemon-reload`,
  )
  const tallies = await measure('upgrade', async () => {
    const { status, output } = await site.hosts.runScript(
      `tsswarm upgrade --allow-unsigned '${archive}'`,
    )
    if (status !== 0) throw new Error(output)
    await site.hosts.runBeside(home, `rm ${DROP_INS}/slow.conf; systemctl daemon-reload`)
  })
  check('the databases never stop', before === (await listDatabases()))
  checkRows(day, tallies)
}

async function deploy(day: Day): Promise<void> {
  const tallies = await day.measure('deployment', () => day.site.deploy())
  day.check(
    'no request fails',
    Object.values(tallies).every(({ failed }) => failed === 0),
  )
  checkRows(day, tallies)
}

/** The Compose file asks for standbys. Without this step, the later ones measure those. */
async function mirror(day: Day): Promise<void> {
  const { site, measure } = day
  const tallies = await measure('change to mirrors', async () => {
    await site.run(`cd ${site.hosts.folder}
      sed -i 's/standbys: 1/standbys: 0/; s/max_loss: .*/mirrors: 1/; /^      interval: 5s/d' compose.yaml`)
    await site.deploy()
    for (const table of TABLES) {
      await site.until('a mirror', async () =>
        asList((await site.readVolume(table))['Standbys']).some(({ Mirror }) => Mirror),
      )
    }
  })
  site.hasMirrors = true
  checkRows(day, tallies)
}

async function drain(day: Day): Promise<void> {
  const { site, measure } = day
  const home = await site.getHome('orders')
  const tallies = await measure(`drain of ${await describeHost(site, home)}`, async () => {
    await site.run(`tsswarm node update --availability drain ${home}`)
    await site.until(
      'an empty node',
      async () => (await site.listRunning({ node: [home] })).length === 0,
    )
    await untilLeft(site, home)
    await site.run(`tsswarm node update --availability active ${home}`)
  })
  checkHandover(day, tallies)
}

async function reboot(day: Day): Promise<void> {
  const { site, measure } = day
  const home = await site.getHome('orders')
  for (const name of [...NODES.filter((other) => other !== home), home]) {
    const kind = name === home ? 'long reboot' : 'reboot'
    const tallies = await measure(`${kind} of ${await describeHost(site, name)}`, async () => {
      await site.hosts.shutDown(name)
      if (name === home) await sleep(LONG_REBOOT_MS)
      await site.powerOn(name)
    })
    checkHandover(day, tallies)
  }
}

async function powercut({ site, measure, check }: Day): Promise<void> {
  const home = await site.getHome('orders')
  const hit = await listTablesOn(site, home)
  const earlier = site.notifications.length
  let cutMs = 0
  const tallies = await measure(`power cut of ${await describeHost(site, home)}`, async () => {
    cutMs = Date.now()
    await site.hosts.cutPower(home)
    await untilLeft(site, home)
    await site.powerOn(home)
  })
  for (const table of TABLES) {
    const { lost } = tallies[table]
    if (!hit.includes(table)) {
      check(`no ${table} are lost`, lost.length === 0)
      continue
    }
    if (site.hasMirrors) {
      check(`no ${table} are lost`, lost.length === 0)
      // Its single web task may have been on that host too.
      if (site.isProduction) continue
      check(
        `at most ${FAILOVER_MS_MAX / 1000} s without ${table}`,
        tallies[table].silentMs <= FAILOVER_MS_MAX,
      )
      continue
    }
    const failover = asList((await site.readVolume(table))['Outcomes']).find(
      ({ Kind, EndedAt }) => Kind === 'promote' && Date.parse(String(EndedAt)) > cutMs,
    )
    const statedMs = Number(failover?.['Loss']) / 1e6
    const realMs = Math.max(cutMs, lost.at(-1)?.endMs ?? 0) - (lost[0]?.endMs ?? cutMs)
    check(
      `the stated loss of ${table} (${statedMs} ms) covers the real one (${realMs} ms)`,
      statedMs >= realMs,
    )
    const told = site.notifications.slice(earlier).filter((text) => text.includes(`shop_${table}`))
    check(
      'a notification has that loss',
      told.some((text) => text.includes(`at most ${formatLoss(statedMs)} `)),
    )
  }
}

async function restore({ site, measure, check }: Day): Promise<void> {
  const backupMs = Date.now()
  const { orders, visits } = await measure('backup and restore of orders', () =>
    site.run('tsswarm volume backup shop_orders; tsswarm volume restore shop_orders --replace'),
  )
  check(
    'only the orders since the backup are gone',
    (orders.lost[0]?.endMs ?? 0) > backupMs && visits.lost.length === 0,
  )
}

export function checkRows({ check }: Day, tallies: Tallies): void {
  check(
    'no row is lost',
    TABLES.every((table) => tallies[table].lost.length === 0),
  )
}

function checkHandover(day: Day, tallies: Tallies): void {
  checkRows(day, tallies)
  if (day.site.isProduction) return
  const maxMs = day.site.hasMirrors ? MIRRORED_SILENT_MS_MAX : SILENT_MS_MAX
  day.check(
    `at most ${maxMs / 1000} s without writes`,
    TABLES.every((table) => tallies[table].silentMs <= maxMs),
  )
}

async function listTablesOn(site: Site, name: string): Promise<readonly Table[]> {
  const homes = await Promise.all(TABLES.map((table) => site.getHome(table)))
  return TABLES.filter((_, at) => homes[at] === name)
}

function untilLeft(site: Site, name: string): Promise<void> {
  return site.until(
    `the volumes to leave ${name}`,
    async () => (await listTablesOn(site, name)).length === 0,
  )
}

async function describeHost(site: Site, name: string): Promise<string> {
  const { Leader } = asJson(asJson(await site.read(`/nodes/${name}`))['ManagerStatus'])
  const roles = [...(await listTablesOn(site, name)), ...(Leader === true ? ['leader'] : [])]
  return roles.length === 0 ? name : `${name} (${roles.join(', ')})`
}
