/**
 * Provides servers for tests: virtual machines with systemd on a common LAN. Each one finds this
 * checkout's release and the test images in root's home folder, as if a user had copied them there.
 */
import { execFile, execFileSync } from 'node:child_process'
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, afterEach, beforeAll } from 'vitest'
import {
  addressOf,
  makeHosts,
  type Net,
  netnsOf,
  removeHosts,
} from '../../deploy/quickstart/hosts.ts'
import { inNamespace } from '../../engine/network/command.ts'
import { buildOwnArchive } from '../e2e/release-archive.ts'
import { bootMachine, type Machine } from './machine.ts'
import { writeNginxImages } from './nginx-image.ts'
import type { System } from './systems.ts'

/** This port leads to the API socket, so that `docker` can run at full speed outside the machine. */
export const API_PORT = 2_375
const REQUEST_MS = 30_000
const FAKETIME = '/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1'

export type Server = {
  readonly name: string
  readonly address: string
  readonly machine: Machine
  /** Runs the two installation commands of deploy/README.md, and returns all of their output. */
  readonly install: () => Promise<string>
  /** Runs `docker` against the server. Throws if the command fails. */
  readonly docker: (...args: readonly string[]) => Promise<{ stdout: string; stderr: string }>
}

/**
 * Sets up the LAN for a test file. Returns the function that boots the server with a number. With a
 * `clockRate` below 1, time passes more slowly in the servers, so their processors seem faster.
 * With `userData`, cloud-init sets the server up.
 */
export function useServers(
  net: Net,
  clockRate = 1,
): (system: System, number: number, userData?: string) => Promise<Server> {
  // This namespace holds the LAN's bridge.
  const lan = netnsOf(net, 'net')
  const clock =
    clockRate === 1 ? [] : ['env', `LD_PRELOAD=${FAKETIME}`, `FAKETIME=+0 x${clockRate}`]
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-servers-'))
  const files = join(folder, 'files.tar')
  const machines: Machine[] = []
  let release = ''

  beforeAll(async () => {
    const home = join(folder, 'home')
    mkdirSync(home)
    const archive = await buildOwnArchive()
    release = archive.folder
    copyFileSync(archive.path, join(home, basename(archive.path)))
    writeNginxImages(home)
    execFileSync('tar', ['-cf', files, '-C', home, '.'])
    removeHosts(net)
    makeHosts(net, [])
  })

  afterEach(async ({ task }) => {
    if (task.result?.state !== 'fail') return
    const journal = 'journalctl --unit tsswarm --lines 40 --no-pager --output cat'
    for (const machine of machines)
      console.log(await machine.sh(`hostname; ${journal}`).catch(String))
  })

  afterAll(async () => {
    await Promise.all(machines.map((machine) => machine.stop()))
    removeHosts(net)
    rmSync(folder, { recursive: true })
  })

  return async (system, number, userData) => {
    const [name, address] = [`h${number}`, addressOf(net, number)]
    const input = `tuntap add ${name} mode tap\nlink set ${name} master br0 up\n`
    execFileSync('ip', ['-n', lan, '-batch', '-'], { input })
    const machine = await bootMachine({
      system,
      kernelArguments: [
        `systemd.hostname=${name}`,
        'systemd.firstboot=0',
        'systemd.debug_shell=ttyS1',
        ...(system.packages.includes('policycoreutils') ? ['security=selinux'] : []),
        ...(userData === undefined
          ? []
          : [
              'ds=nocloud',
              'network-config=disabled',
              `ip=${address}::${gatewayOf(address)}:24::eth0:off`,
            ]),
      ],
      devices: [
        ['-drive', `file=${files},format=raw,if=virtio,readonly=on`],
        ['-netdev', `tap,id=lan,ifname=${name},script=no,downscript=no`],
        ['-device', `virtio-net-pci,netdev=lan,romfile=,mac=52:54:00:00:00:0${number}`],
        userData === undefined ? [] : ['-drive', writeSeed(join(folder, name), userData)],
      ].flat(),
      prefix: [...inNamespace(lan), ...clock],
    })
    machines.push(machine)
    if (system.packages.includes('network-manager'))
      await machine.sh(`systemctl start NetworkManager
nmcli connection add con-name lan type ethernet ifname eth0 ip4 ${address}/24 gw4 ${gatewayOf(address)}
nmcli connection up lan`)
    else if (userData === undefined) await machine.sh(formatSetUp(address))
    return {
      name,
      address,
      machine,
      install: () => machine.sh(`tar -xzf ${release}.tar.gz; ${release}/deploy/install.sh 2>&1`),
      docker: (command = '', ...args) => {
        // systemd's proxy ends a connection when the client closes its input, so it must stay open.
        const input = command === 'run' || command === 'exec' ? ['--interactive'] : []
        const host = `tcp://${address}:${API_PORT}`
        return promisify(execFile)('docker', ['--host', host, command, ...input, ...args])
      },
    }
  }
}

function gatewayOf(address: string): string {
  return address.replace(/\d+$/, '1')
}

/** Returns the drive from which cloud-init reads the user data. */
function writeSeed(folder: string, userData: string): string {
  mkdirSync(folder)
  writeFileSync(
    join(folder, 'meta-data'),
    `instance-id: one\nlocal-hostname: ${basename(folder)}\n`,
  )
  writeFileSync(join(folder, 'user-data'), userData)
  return `file=fat:${folder},file.label=CIDATA,format=raw,if=virtio,readonly=on`
}

function formatSetUp(address: string): string {
  return `
printf '[Match]\\nName=eth0\\n[Network]\\nAddress=${address}/24\\nGateway=${gatewayOf(address)}\\n' \\
  >/etc/systemd/network/20-lan.network
printf '[Socket]\\nListenStream=${API_PORT}\\n[Install]\\nWantedBy=sockets.target\\n' \\
  >/etc/systemd/system/api.socket
printf '[Service]\\nExecStart=/lib/systemd/systemd-socket-proxyd /run/tsswarm/docker.sock\\n' \\
  >/etc/systemd/system/api.service
systemctl restart systemd-networkd
systemctl enable --now api.socket
tar -xf /dev/vdb`
}

/** Requests a page on a new connection. Returns the page, or the error. */
export async function fetchPage({ address }: Server, port: number): Promise<string> {
  const request = { headers: { connection: 'close' }, signal: AbortSignal.timeout(REQUEST_MS) }
  try {
    return await (await fetch(`http://${address}:${port}/`, request)).text()
  } catch (error) {
    return String(error instanceof Error ? (error.cause ?? error) : error)
  }
}
