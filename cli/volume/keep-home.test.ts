/** Tests how a user sees and settles two copies that differ, with the production API and control loops. */
import { expect, onTestFinished, test } from 'vitest'
import { emptyMirrorLink, emptyVolumeMirror } from '../../proto/gen/volumes.ts'
import { SMALL_WORLD, TestBackend } from '../../test/backend.ts'
import { CliSwarm, runCli } from '../../test/cli-world.ts'
import { withVolumes } from '../../test/volume-world.ts'

test('the status shows a difference until the user names the home as the good copy', async () => {
  const world = withVolumes(SMALL_WORLD)
  const volumes = (world.volumes ?? []).map((each) => {
    const { nodeId = '' } = each.standbys[0] ?? {}
    const link = { ...emptyMirrorLink, id: 'link', isComplete: true }
    const difference = { nodeId, epoch: each.epoch, goodNodeId: '' }
    const mirror = { ...emptyVolumeMirror, nodeId, link }
    return each.name === 'shop_files' ? { ...each, mirror, difference } : each
  })
  const swarm = await CliSwarm.start(new TestBackend({ ...world, volumes }))
  onTestFinished(() => swarm.close())
  const run = async (line: string): Promise<string> =>
    (await runCli(swarm.host, line.split(' '))).out

  const before = await run('volume status shop_files')
  const [, command = ''] = /keep it with 'tsswarm (.*?)'/s.exec(before) ?? []
  await run(command.replace(/\s+/g, ' '))
  const unconfirmed = await run('volume status shop_files')
  const told = await run(`${command.replace(/\s+/g, ' ')} --yes`)

  expect(before).not.toMatch(/in sync|unsynced writes/)
  expect(unconfirmed).toContain('keep it with')
  expect(told).toContain('Volume shop_files keeps the copy on')
  expect(await run('volume status shop_files')).not.toContain('keep it with')
})
