/** Tests the plan of the production settings and their rights. */
import { expect, onTestFinished, test } from 'vitest'
import { findVolume } from '../../../manager/model/volumes/homes.ts'
import { FORMER_REPLIES } from '../../../migrations/api/former-replies.ts'
import { StackSwarm } from '../../../test/stack-swarm.ts'
import { specOf, TokenWorld } from '../../../test/token-world.ts'

const ENABLE = 'POST /tsswarm/v1/production'
const BODY = { BackupTo: 's3:s3.example.com/shop', Credentials: btoa('keys') }
const FILE = `services:
  web: { image: web:1, deploy: { update_config: { delay: 1s } } }
  db: { image: db:1, volumes: [data:/data] }
volumes: { data: {} }`

test('a plan names each volume and changes nothing, and no file has to repeat it', async () => {
  const swarm = await StackSwarm.start()
  onTestFinished(() => swarm.close())
  await swarm.deploy(FILE.replace(', deploy: { update_config: { delay: 1s } }', ''))
  const { index } = swarm.view()

  const plan = await swarm.postAsDocker('/tsswarm/v1/production?plan=1', BODY)

  expect(swarm.view().index).toBe(index)
  expect(plan).toMatchObject({
    Changes: expect.arrayContaining(['volume shop_data gets a mirror of 1GiB and hourly backups']),
  })
  await swarm.postAsDocker('/tsswarm/v1/production', BODY)
  expect((await swarm.deploy(FILE)).err).not.toContain('keeps the settings')
  await swarm.cli.run('volume', 'update', '--mirrors', '0', 'other')
  expect(findVolume(swarm.view(), 'other')?.stated?.off).toEqual(['mirrors'])
})

test('the command of the previous version learns that folders and previews are safe', async () => {
  const world = await new TokenWorld().deploy()
  const scoped = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })

  const { status, text } = await scoped(`GET ${FORMER_REPLIES[0].path}`)

  expect([status, JSON.parse(text)]).toEqual([200, { Enabled: true, Supported: true }])
})

test('only an administrator changes the settings or reaches their secrets', async () => {
  const world = await new TokenWorld().deploy()
  const deployer = await world.asNew({ Role: 'deploy' })
  expect((await deployer(ENABLE, BODY)).status).toBe(403)
  expect((await deployer('DELETE /tsswarm/v1/production')).status).toBe(403)

  await world.succeed(ENABLE, BODY)

  const secrets = [...world.backend.store.view().secrets.list()]
    .map(({ id, spec }) => ({ SecretID: id, SecretName: spec?.annotations?.name ?? '' }))
    .filter(({ SecretName }) => SecretName.startsWith('tsswarm-'))
  expect(secrets).toHaveLength(3)
  for (const secret of secrets) {
    const Secrets = [{ ...secret, File: { Name: 'key', UID: '0', GID: '0', Mode: 256 } }]
    const reply = await deployer('POST /services/create', specOf('shop', 'thief', { Secrets }))
    expect(reply.text).toContain('protects the backups')
  }
  const scoped = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })
  expect((await scoped('GET /tsswarm/v1/production')).status).toBe(403)
  expect(JSON.stringify(world.audited)).toContain('/production')
  expect(JSON.stringify(world.audited)).not.toContain(BODY.Credentials)
})
