/** Tests that control characters in names, labels and errors do not reach the terminal. */
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Json } from '../../lib/json/json.ts'
import { type Asked, ScriptedDaemon, type Told } from '../../test/cli-world.ts'
import { escapeControls, escapeLine, escapeTexts } from './control-characters.ts'

const EVIL = '\u001b]0;title\u0007\u009b31mred\r\u202efdp.exe\u007f'
const SHOWN = String.raw`\u001b]0;title\u0007\u009b31mred\r\u202efdp.exe\u007f`

test('control characters are shown in JSON’s notation', () => {
  expect(escapeControls(`a\tü${EVIL}\n`)).toBe(`a\tü${SHOWN}\n`)
  expect(escapeLine('a\tb\nc\n\n')).toBe(String.raw`a\tb\nc`)
  expect(escapeTexts({ 'a\n': ['\u001b', 1, null] })).toEqual({ a: [String.raw`\u001b`, 1, null] })
})

describe('the command line', () => {
  const SPEC = {
    Name: EVIL,
    Labels: { [EVIL]: `${EVIL}\nforged line` },
    Mode: { Replicated: { Replicas: 1 } },
    TaskTemplate: { ContainerSpec: { Image: EVIL } },
  }
  const OBJECT = {
    ID: 'abc',
    Id: 'abc',
    Name: EVIL,
    ServiceID: 'abc',
    NodeID: 'abc',
    Slot: 1,
    Spec: { ...SPEC, ContainerSpec: { Image: EVIL } },
    DesiredState: 'running',
    Description: { Hostname: EVIL },
    Status: { State: 'rejected', Err: `${EVIL}\nsecond line\n`, Message: EVIL },
  } satisfies Json
  const LISTS = new Set(['/services', '/tasks', '/nodes', '/networks', '/secrets', '/configs'])
  const answer = ({ call }: Asked): Told => {
    const path = call.replace(/^\w+ (?:\/v[\d.]+)?/, '').split('?', 1)[0] ?? ''
    if (path.endsWith('/none')) return { status: 404, body: { message: `no such thing: ${EVIL}` } }
    if (path === '/volumes') return { body: { Volumes: [OBJECT] } }
    return { body: LISTS.has(path) ? [OBJECT] : OBJECT }
  }
  let daemon: ScriptedDaemon

  beforeEach(async () => {
    daemon = await ScriptedDaemon.start(answer)
  })
  afterEach(() => daemon.close())

  test.each([
    'service ls',
    'service ls --format {{.Name}}',
    'service ls --format raw',
    'service ps --no-trunc abc',
    'service inspect --pretty abc',
    'service inspect --format {{.Spec.Name}} abc',
    'service inspect none',
    'node ls',
    'node ps abc',
    'node inspect --pretty abc',
    'network ls',
    'network inspect --pretty abc',
    'volume ls',
    'secret ls',
    'config inspect --pretty abc',
  ])('shows no control character: %s', async (command) => {
    const { out, err } = await daemon.run(command.split(' '))

    expect(out + err).toContain(String.raw`\u001b]0;title`)
    expect(out + err).toBe(escapeControls(out + err))
    expect(out).not.toMatch(/^forged line|^second line/m)
  })

  test('passes texts to programs unchanged', async () => {
    const { out } = await daemon.run(['service', 'inspect', 'abc'])

    expect(JSON.parse(out)).toMatchObject([{ Spec: { Name: EVIL } }])
  })
})
