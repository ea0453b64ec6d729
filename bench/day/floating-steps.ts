/** Defines the steps of `bench/day.ts --floating`, whose client knows only the floating address. */
import { join } from 'node:path'
import { writeNextArchive } from '../../test/e2e/release-archive.ts'
import { NODES, type Site } from './site.ts'
import { checkRows, type Day } from './steps.ts'

export const FLOATING_STEPS: Readonly<Record<string, (day: Day) => Promise<void>>> = {
  drain: async (day) => {
    const { site } = day
    const holder = await site.getHolder()
    await measureReads(day, `drain of the holder ${holder}`, async () => {
      await site.run(`tsswarm node update --availability drain ${holder}`)
      await site.until(
        'an empty node',
        async () => (await site.listRunning({ node: [holder] })).length === 0,
      )
      await site.until(
        'another holder',
        async () => (await site.getHolder().catch(() => holder)) !== holder,
      )
      await site.run(`tsswarm node update --availability active ${holder}`)
    })
  },
  upgrade: async (day) => {
    const archive = join(day.site.hosts.folder, 'next.tar.gz')
    await writeNextArchive(archive)
    await measureReads(day, 'upgrade', () =>
      runOnComputer(day.site, `tsswarm upgrade --allow-unsigned ${archive}`),
    )
  },
  reboot: (day) => {
    const { hosts } = day.site
    const restarts = NODES.map((name) => hosts.untilHalted(name).then(() => hosts.powerOn(name)))
    return measureReads(day, 'machine reboot --all', () =>
      Promise.all([runOnComputer(day.site, 'tsswarm machine reboot --all'), ...restarts]),
    )
  },
}

async function runOnComputer({ hosts }: Site, script: string): Promise<void> {
  const { status, output } = await hosts.runScript(script)
  if (status !== 0) throw new Error(output)
}

async function measureReads(day: Day, name: string, act: () => Promise<unknown>): Promise<void> {
  const tallies = await day.measure(name, act)
  day.check('no page or download fails', tallies.page.failed === 0)
  checkRows(day, tallies)
}
