/**
 * Tests the protobuf Reader and Writer in isolation: 64-bit integers (checked against BigInt),
 * memory use, and the order of map entries. `generate.test.ts` tests them together with generated
 * code.
 */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { SwarmError } from '../lib/errors.ts'
import { decodeTask, emptyTask, encodeTask } from './gen/objects.ts'
import { emptyContainerSpec, emptyTaskSpec, type TaskSpec, writeTaskSpec } from './gen/specs.ts'
import { decode, encode, Reader, refuseEnumValue, Shared, sortedEntries, Writer } from './wire.ts'

const anyUint64 = fc.oneof(
  fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }),
  fc.bigInt({ min: 2n ** 53n - 3n, max: 2n ** 53n + 3n }),
  fc.nat({ max: 64 }).map((bits) => 2n ** BigInt(bits) % 2n ** 64n),
)

test('uint64() reads every safe number, and refuses every other one', async () => {
  await fc.assert(
    fc.property(anyUint64, (value) => {
      const reader = new Reader(varint(value))
      if (value <= Number.MAX_SAFE_INTEGER) expect(reader.uint64()).toBe(Number(value))
      else expect(() => reader.uint64()).toThrow(/beyond 2\^53/)
    }),
  )
})

test('int64() reads every safe number, and refuses every other one', async () => {
  await fc.assert(
    fc.property(anyUint64, (bits) => {
      const value = BigInt.asIntN(64, bits)
      const reader = new Reader(varint(bits))
      if (Number.isSafeInteger(Number(value))) expect(reader.int64()).toBe(Number(value))
      else expect(() => reader.int64()).toThrow(/beyond 2\^53/)
    }),
  )
})

test('int64() and uint64() match a BigInt reference encoding', async () => {
  await fc.assert(
    fc.property(fc.maxSafeInteger(), (value) => {
      const signed = written((writer) => writer.int64(value))
      expect(signed).toEqual(varint(BigInt.asUintN(64, BigInt(value))))
      if (value < 0) return
      expect(written((writer) => writer.uint64(value))).toEqual(varint(BigInt(value)))
    }),
  )
})

test.each([
  ['int32', 2 ** 31 - 1, -(2 ** 31), 2 ** 31],
  ['uint32', 2 ** 32 - 1, 0, 2 ** 32],
  ['fixed32', 2 ** 32 - 1, 0, -1],
] as const)('%s() holds its range', (type, max, min, beyond) => {
  for (const value of [max, min]) {
    expect(new Reader(written((writer) => writer[type](value)))[type]()).toBe(value)
  }

  expect(() => new Writer()[type](beyond)).toThrow(SwarmError)
  expect(() => new Writer()[type](0.5)).toThrow(SwarmError)
})

test('encode() returns arrays that later calls do not overwrite, at any size', () => {
  const sizes = [0, 1, 63, 64, 65, 1000, 70_000, 5, 200_000, 1]

  const all = sizes.map((size) =>
    encode(new Uint8Array(size).fill(size), (value, writer) => writer.raw(value)),
  )

  expect(all.map((bytes) => bytes.length)).toEqual(sizes)
  for (const [i, bytes] of all.entries()) {
    expect(bytes.every((byte) => byte === (sizes[i] ?? 0) % 256)).toBe(true)
    expect(bytes.buffer.byteLength).toBe(bytes.length)
  }
})

test.each([100, 100_000])('an encoded message of %i bytes is not changed by the next', (size) => {
  const write = (value: number, writer: Writer): void =>
    writer.tag(10).bytes(new Uint8Array(size).fill(value))

  const first = encode(1, write)
  encode(2, write)

  expect(first.subarray(-size).every((byte) => byte === 1)).toBe(true)
})

test('bytes() gives arrays that share no memory with the input', () => {
  const input = new Uint8Array([3, 1, 2, 3, 100, ...new Uint8Array(100).fill(9)])
  const reader = new Reader(input)

  const short = reader.bytes()
  const long = reader.bytes()
  input.fill(0)

  expect(short).toEqual(Uint8Array.of(1, 2, 3))
  expect(long).toEqual(new Uint8Array(100).fill(9))
  expect(short.constructor).toBe(Uint8Array)
})

test('keep() collects skipped fields of every wire type', () => {
  const kept = Uint8Array.of(0x08, 0x96, 0x01, 0x15, 1, 2, 3, 4, 0x1a, 1, 7, 0x23, 0x08, 1, 0x24)
  const reader = new Reader(kept)

  let unknown: Writer | undefined
  while (reader.position < kept.length) {
    reader.tag()
    unknown = reader.keep(unknown)
  }

  expect(unknown?.finish()).toEqual(kept)
})

test('decode() adds the message name to errors, and rethrows a SwarmError', () => {
  const refusal = new SwarmError('unimplemented', 'of later')

  const act = (error: Error) => () =>
    decode(new Uint8Array(0), 'p.Message', () => {
      throw error
    })

  expect(act(new RangeError('oops'))).toThrow(
    expect.objectContaining({ code: 'invalid-argument', message: 'malformed p.Message: oops' }),
  )
  expect(act(refusal)).toThrow(refusal)
})

test('refuseEnumValue() tells the user to upgrade', () => {
  expect(() => refuseEnumValue('TaskState', 9)).toThrow(
    'unknown value 9 of TaskState: upgrade this node first',
  )
})

test('sortedEntries() sorts by key, regardless of insertion order', () => {
  const map = new Map([
    ['b', 1],
    ['', 2],
    ['B', 3],
    ['a', 4],
  ])

  expect(sortedEntries(map).map(([key]) => key)).toEqual(['', 'B', 'a', 'b'])
  expect(
    sortedEntries(
      new Map([
        [10, 'x'],
        [9, 'y'],
      ]),
    ).map(([key]) => key),
  ).toEqual([9, 10])
})

function written(write: (writer: Writer) => void): Uint8Array {
  const writer = new Writer()
  write(writer)
  return writer.finish()
}

function varint(value: bigint): Uint8Array {
  const bytes: number[] = []
  let rest = value
  for (; rest > 127n; rest >>= 7n) bytes.push(Number(rest & 127n) | 128)
  return Uint8Array.of(...bytes, Number(rest))
}

test('equal values of a shared field decode to the same object, and different ones do not', () => {
  const bytesOf = (image: string): Uint8Array =>
    encodeTask({
      ...emptyTask,
      spec: { ...emptyTaskSpec, container: { ...emptyContainerSpec, image } },
    })
  const long = 'x'.repeat(5_000)

  const [first, other, again] = ['a', 'b', 'a'].map((image) => decodeTask(bytesOf(image)))
  const longOnes = [long, long].map((image) => decodeTask(bytesOf(image)))

  expect(again?.spec).toBe(first?.spec)
  expect(other?.spec?.container?.image).toBe('b')
  expect(longOnes[1]?.spec).not.toBe(longOnes[0]?.spec)
  expect(longOnes[1]).toEqual(longOnes[0])
})

test('a shared field is not reused at a different depth', () => {
  const shared = new Shared<object>()
  const made = {}
  const bytes = { buf: new Uint8Array([1, 2, 3]), start: 1, end: 3 }
  shared.keep(bytes, 2, made)

  expect(shared.find(bytes, 2)).toBe(made)
  expect(shared.find({ buf: new Uint8Array([2, 3]), start: 0, end: 2 }, 2)).toBe(made)
  expect(shared.find(bytes, 3)).toBeUndefined()
  expect(shared.find({ ...bytes, end: 2 }, 2)).toBeUndefined()
})

test('a large shared message is encoded once, also between others', () => {
  const shared = new Shared<Uint8Array>()
  const [large, other] = [new Uint8Array(2 ** 16), new Uint8Array(2 ** 16).fill(1)]
  const written: Uint8Array[] = []
  const encodeShared = (value: Uint8Array): Uint8Array => {
    const writer = new Writer()
    writer.shared(shared, value, (bytes, to) => {
      written.push(bytes)
      to.bytes(bytes)
    })
    return writer.finish()
  }

  const [first, , again] = [large, other, large].map(encodeShared)

  expect([written.length, again]).toEqual([2, first])
})

test('a shared field is always written in the same way', async () => {
  const specs = ['a', 'b'].map((image) => ({
    ...emptyTaskSpec,
    container: { ...emptyContainerSpec, image: image.repeat(200) },
  }))
  const property = fc.property(fc.array(fc.constantFrom(...specs)), (order) => {
    const shared = new Shared<TaskSpec>()
    const writer = new Writer()
    const plain = new Writer()
    for (const spec of order) {
      writer.shared(shared, spec, writeTaskSpec)
      plain.open()
      writeTaskSpec(spec, plain)
      plain.close()
    }

    expect(writer.finish()).toEqual(plain.finish())
  })
  await fc.assert(property)
})
