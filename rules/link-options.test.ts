/** Tests parsing and validation of the options for a task's network interfaces. */
import { expect, test } from 'vitest'
import { parseLinkOptions, parseStoredLinkOptions } from './link-options.ts'

const NAME = 'com.docker.network.endpoint.ifname'
const SYSCTLS = 'com.docker.network.endpoint.sysctls'

test('links have their own names and sysctls', () => {
  const sysctls = 'net.ipv4.conf.IFNAME.log_martians=1,net.ipv6.neigh.IFNAME.ucast_solicit=5'

  expect(
    parseLinkOptions(
      new Map([
        [NAME, 'front0'],
        [SYSCTLS, sysctls],
      ]),
    ),
  ).toEqual({
    name: 'front0',
    sysctls: [
      { folder: 'ipv4/conf', key: 'log_martians', value: '1' },
      { folder: 'ipv6/neigh', key: 'ucast_solicit', value: '5' },
    ],
  })
  expect(parseLinkOptions(new Map())).toEqual({ name: '', sysctls: [] })
})

test.each([
  [NAME, 'eth0', 'not a name for a link'],
  [NAME, 'lo', 'not a name for a link'],
  [NAME, 'a/b', 'not a name for a link'],
  [NAME, 'longer-than-kernels', 'not a name for a link'],
  [SYSCTLS, 'net.ipv4.ip_forward=1', 'not a sysctl of a link'],
  [SYSCTLS, 'net.ipv4.conf.all.forwarding=1', 'not a sysctl of a link'],
  [SYSCTLS, 'net.ipv4.conf.IFNAME.../../x=1', 'not a sysctl of a link'],
  ['com.docker.network.x', '', 'option "com.docker.network.x" is not supported'],
])('%s=%s is refused', (option, value, message) => {
  expect(() => parseLinkOptions(new Map([[option, value]]))).toThrow(message)
})

test('options outside of Docker’s namespace are ignored', () => {
  expect(parseLinkOptions(new Map([['foo', 'bar']]))).toEqual(parseLinkOptions(new Map()))
})

test.each(['a#b', '"a', "'a", 'a\\', 'a\0', 'é'.repeat(8)])(
  'the name %j never reaches ip',
  (name) => {
    const options = new Map([[NAME, name]])

    expect(() => parseLinkOptions(options)).toThrow('is not a name for a link')
    expect(parseStoredLinkOptions(options).name).toBe('')
  },
)
