/**
 * Boots a virtual machine in QEMU, and runs commands in it. QEMU emulates the processor, so the
 * tests need no KVM. The machine's disk is a temporary copy of an image from `images.ts`.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { waitFor } from '../../deploy/quickstart/cluster.ts'
import { assert } from '../../lib/assert.ts'
import type { CommandResult } from '../../node/keeper/protocol.ts'
import { GuestAgent } from './guest-agent.ts'
import { getImage } from './images.ts'
import type { System } from './systems.ts'

const BOOT_MS = 15 * 60_000
const CONSOLE_BYTES_SHOWN = 4_000
/** QEMU translates code again for each new address, so random addresses slow every program's start. */
const FASTER = ['mitigations=off', 'norandmaps', 'nokaslr']
const PROCESSORS = {
  amd64: { emulator: 'qemu-system-x86_64 -cpu Nehalem', console: 'ttyS0' },
  arm64: { emulator: 'qemu-system-aarch64 -machine virt -cpu cortex-a72', console: 'ttyAMA0' },
}
const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'

export type MachineOptions = {
  readonly system: System
  readonly kernelArguments: readonly string[]
  /** More arguments for QEMU, such as drives and network cards. */
  readonly devices: readonly string[]
  /** The command prefix that QEMU runs under, for example to enter a network namespace. */
  readonly prefix: readonly string[]
}

/** Starts a machine, and resolves when commands can run in it. */
export async function bootMachine(options: MachineOptions): Promise<Machine> {
  const { disk, kernel, initrd } = getImage(options.system)
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-vm-'))
  const socket = join(folder, 'agent.sock')
  const { emulator, console } = PROCESSORS[options.system.architecture ?? 'amd64']
  const line = ['root=/dev/vda', 'rw', `console=${console}`, 'quiet', 'net.ifnames=0', ...FASTER]
  const argv = [
    ['--pdeathsig', 'KILL', ...options.prefix, ...emulator.split(' ')],
    ['-nodefaults', '-display', 'none', '-accel', 'tcg', '-m', '2048'],
    ['-kernel', kernel, '-initrd', initrd],
    ['-append', [...line, ...options.kernelArguments].join(' ')],
    ['-drive', `file=${disk},format=raw,if=virtio,snapshot=on`, '-device', 'virtio-rng-pci'],
    ['-serial', `file:${join(folder, 'console')}`],
    ['-serial', `unix:${join(folder, 'shell.sock')},server=on,wait=off`],
    ['-chardev', `socket,id=agent,path=${socket},server=on,wait=off`, '-device', 'virtio-serial'],
    ['-device', 'virtserialport,chardev=agent,name=org.qemu.guest_agent.0'],
    options.devices,
  ].flat()
  const qemu = spawn('setpriv', argv, { stdio: ['ignore', 'inherit', 'inherit'] })
  await waitFor('QEMU to start', BOOT_MS, async () => {
    if (qemu.exitCode !== null) throw new Error(`QEMU exited with status ${qemu.exitCode}`)
    return existsSync(socket) ? true : undefined
  })
  const machine = new Machine(qemu, new GuestAgent(socket), folder)
  try {
    await machine.untilBooted()
    return machine
  } catch (error) {
    await machine.stop()
    throw error
  }
}

export class Machine {
  readonly #qemu: ChildProcess
  readonly #agent: GuestAgent
  readonly #folder: string

  constructor(qemu: ChildProcess, agent: GuestAgent, folder: string) {
    this.#qemu = qemu
    this.#agent = agent
    this.#folder = folder
  }

  /** Runs a program. Returns the result even if the exit code is not 0. */
  run(argv: readonly string[], input = ''): Promise<CommandResult> {
    return this.#agent.run(argv, input)
  }

  /** Runs a shell script and returns its trimmed output. Throws if any of its commands fails. */
  async sh(script: string): Promise<string> {
    const whole = `export PATH=${PATH} HOME=/root; cd; ${script}`
    const { exitCode, stdout, stderr } = await this.run(['sh', '-ec', whole])
    if (exitCode === 0) return stdout.trim()
    throw new Error(`${script}\nfailed with status ${exitCode}:\n${stdout}${stderr}`)
  }

  get reboots(): number {
    return this.#readConsole().split('reboot: Restarting system').length - 1
  }

  /** Shuts the machine down with systemd, and resolves when it has booted again. */
  async reboot(): Promise<void> {
    const before = this.reboots
    await this.sh('systemd-run --on-active=2 --timer-property=AccuracySec=1s systemctl reboot')
    await waitFor('the shutdown', BOOT_MS, async () => (this.reboots > before ? true : undefined))
    await this.untilBooted()
  }

  /** Starts the machine again as after a power cut, and resolves when it has booted. */
  async reset(): Promise<void> {
    const bootId = await this.sh('cat /proc/sys/kernel/random/boot_id')
    await this.sh(
      `systemd-run --on-active=1 --timer-property=AccuracySec=1s sh -c 'echo b >/proc/sysrq-trigger'`,
    )
    await waitFor('the reset', BOOT_MS, async () => !(await this.#agent.answers()) || undefined)
    await this.untilBooted()
    assert(bootId !== (await this.sh('cat /proc/sys/kernel/random/boot_id')), 'it has booted again')
  }

  async untilBooted(): Promise<void> {
    try {
      await waitFor('the boot', BOOT_MS, async () => (await this.#agent.answers()) || undefined)
    } catch (cause) {
      const shown = this.#readConsole().slice(-CONSOLE_BYTES_SHOWN)
      throw new Error(`the machine did not boot; its console ends with:\n${shown}`, { cause })
    }
  }

  async stop(): Promise<void> {
    if (this.#qemu.kill('SIGKILL')) await once(this.#qemu, 'exit')
    rmSync(this.#folder, { recursive: true, force: true })
  }

  #readConsole(): string {
    return readFileSync(join(this.#folder, 'console'), 'utf8')
  }
}
