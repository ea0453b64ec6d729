/** Tests how the progress of a pull or push is read from the daemon's reply. */
import { Readable } from 'node:stream'
import { expect, test } from 'vitest'
import type { Client } from '../client.ts'
import { transfer } from './transfer.ts'

test('a character stays intact if the reply is split in the middle of it', async () => {
  const bytes = Buffer.from('{"status":"Zugriff geprüft"}\r\n{"error":"ungültig"}\r\n')
  const stream = () => Readable.from([...bytes].map((byte) => Buffer.of(byte)))
  const printed: string[] = []
  const client = { stream } as unknown as Client

  const pulling = transfer(
    { client, env: {}, print: (line) => printed.push(line) },
    '/images/create',
    { query: {}, name: 'web' },
  )

  await expect(pulling).rejects.toThrow('ungültig')
  expect(printed).toEqual(['Zugriff geprüft'])
})
