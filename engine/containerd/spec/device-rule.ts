/** Parses the rules of `docker run --device-cgroup-rule`, which allow a container to use devices. */
import { refusal } from '../../../lib/errors.ts'

export type DeviceRule = {
  /** The device type: all (a), block (b) or character (c). */
  readonly type: 'a' | 'b' | 'c'
  /** The major and minor device numbers. An absent number is a wildcard. */
  readonly major?: number
  readonly minor?: number
  readonly access: string
}

/** Parses a rule such as `c 7:* rwm`. Throws a SwarmError `invalid-argument` if it is invalid. */
export function parseDeviceRule(text: string): DeviceRule {
  const [, type, major = '*', minor = '*', access = ''] =
    /^([abc]) (\d{1,9}|\*):(\d{1,9}|\*) ([rwm]{1,3})$/.exec(text) ?? []
  if (type !== 'a' && type !== 'b' && type !== 'c')
    throw refusal(`invalid device cgroup rule format: '${text}', write it like 'c 7:* rwm'`)
  return {
    type,
    access,
    ...(major === '*' ? {} : { major: Number(major) }),
    ...(minor === '*' ? {} : { minor: Number(minor) }),
  }
}
