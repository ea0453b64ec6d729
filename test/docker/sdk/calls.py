"""
Tries all calls for swarms that Docker's own Python package provides. The Engine at DOCKER_SOCKET must be the manager
of a swarm with one worker, and both nodes must have the image `web:1`. The program prints a JSON object with the result
or the error of each call. `calls.mjs` does the same with dockerode, a Docker client for Node.js.
"""
import json
import os
import time

import docker
from docker.types import (
    ConfigReference,
    EndpointSpec,
    Healthcheck,
    NetworkAttachmentConfig,
    Placement,
    Resources,
    RestartPolicy,
    SecretReference,
    ServiceMode,
    UpdateConfig,
)

WAIT_S = 150
client = docker.DockerClient(base_url="unix://" + os.environ["DOCKER_SOCKET"], version="1.41")
results = {}


def step(name, call):
    try:
        results[name] = call()
    except docker.errors.APIError as error:
        results[name] = {"refused": error.response.status_code, "message": error.explanation}
    return results[name]


def until_running(service, count):
    end = time.monotonic() + WAIT_S
    while True:
        tasks = service.tasks(filters={"desired-state": "running"})
        running = [task for task in tasks if task["Status"]["State"] == "running"]
        if len(running) == count and len(tasks) == count:
            return sorted(task["Slot"] for task in running)
        if time.monotonic() > end:
            states = [task["Status"] for task in tasks]
            raise RuntimeError("no %d tasks run: %r" % (count, states))
        time.sleep(0.1)


def until_logged(service):
    """Waits for logs and returns their lines without repetitions. On a slow machine, replaced tasks may repeat lines."""
    end = time.monotonic() + WAIT_S
    while True:
        lines = b"".join(service.logs(stdout=True, stderr=True)).decode().splitlines()
        if lines or time.monotonic() > end:
            return sorted(set(lines))
        time.sleep(0.1)


def update_swarm():
    client.swarm.reload()
    answer = client.swarm.update(task_history_retention_limit=4)
    client.swarm.reload()
    return [answer, client.swarm.attrs["Spec"]]


step("ping", client.ping)
step("version", lambda: "ApiVersion" in client.version())
def lock_swarm():
    keys = []
    for is_locked in (True, False):
        client.swarm.reload()
        client.swarm.update(autolock_managers=is_locked)
        keys.append(client.swarm.get_unlock_key()["UnlockKey"][:9])
    return keys


step("info", lambda: client.info()["Swarm"]["LocalNodeState"])
step("swarm update", update_swarm)
step("swarm locked and unlocked", lock_swarm)
step("swarm init, again", client.swarm.init)
step("swarm join, again", lambda: client.swarm.join(remote_addrs=["10.90.0.1:2377"], join_token="none"))
step("swarm leave", client.swarm.leave)
step("swarm unlock key", client.swarm.get_unlock_key)
step("swarm unlock", lambda: client.swarm.unlock("SWMKEY-1-none"))

worker = client.nodes.list(filters={"role": "worker"})[0]
step("nodes", lambda: len(client.nodes.list(filters={"role": "worker"})))
step("node update", lambda: worker.update({**worker.attrs["Spec"], "Labels": {"zone": "b"}}))
step("node inspect", lambda: client.nodes.get(worker.id).attrs["Spec"])
step("node inspect, unknown", lambda: client.nodes.get("nobody"))

network = client.networks.create("front", driver="overlay", internal=True)
step("network inspect", lambda: client.networks.get("front").attrs["Internal"])
secret = client.secrets.create(name="word", data=b"hidden", labels={"a": "b"})
step("secret inspect", lambda: client.secrets.get(secret.id).attrs["Spec"])
step("secrets", lambda: [each.name for each in client.secrets.list(filters={"name": "word"})])
config = client.configs.create(name="text", data=b"shown")
step("config inspect", lambda: client.configs.get(config.id).attrs["Spec"])
step("configs", lambda: [each.name for each in client.configs.list()])

OPTIONS = dict(
    name="web",
    command=["sh", "-c"],
    args=['echo "A is $A"; exec sleep 1d'],
    env=["A=1"],
    labels={"tier": "back"},
    container_labels={"b": "c"},
    constraints=["node.role==worker"],
    hostname="own",
    hosts={"other": "192.0.2.7"},
    init=False,
    stop_grace_period=1_000_000_000,
    workdir="/",
    user="0",
    tty=False,
    read_only=True,
    cap_add=["NET_ADMIN"],
    networks=[NetworkAttachmentConfig("front", aliases=["data"])],
    configs=[ConfigReference(config.id, "text", filename="/text")],
    secrets=[SecretReference(secret.id, "word")],
    mounts=["data:/data:rw"],
    mode=ServiceMode("replicated", replicas=1),
    healthcheck=Healthcheck(test=["CMD", "true"], interval=1_000_000_000),
    resources=Resources(mem_limit=64 * 2**20, cpu_reservation=10_000_000),
    restart_policy=RestartPolicy(condition="on-failure", max_attempts=3),
    update_config=UpdateConfig(parallelism=1, monitor=1_000_000_000, order="stop-first"),
    endpoint_spec=EndpointSpec(mode="vip", ports={8098: 80}),
)
web = client.services.create("web:1", **OPTIONS)
step("service create, again", lambda: client.services.create("web:1", **OPTIONS))
step("tasks", lambda: until_running(web, 1))
step("service inspect", lambda: client.services.get("web", insert_defaults=True).attrs["Spec"])
step("services", lambda: [each.name for each in client.services.list(filters={"name": "web"})])


def in_sequence(update):
    """Updates the service `web`. The update is repeated if the service has changed since it was read."""
    while True:
        web.reload()
        try:
            return update()
        except docker.errors.APIError as error:
            if "out of sequence" not in error.explanation:
                raise


def scale(count):
    answer = in_sequence(lambda: web.scale(count))
    until_running(web, count)
    return answer


def force():
    answer = in_sequence(web.force_update)
    until_running(web, 1)
    web.reload()
    return [answer, web.attrs["Spec"]["TaskTemplate"]["ForceUpdate"]]


def relabel():
    answer = in_sequence(lambda: web.update(labels={"tier": "middle"}))
    web.reload()
    return [answer, web.attrs["Spec"]["Labels"], web.attrs["PreviousSpec"]["Labels"]]


step("service update", relabel)
step("service forced", force)
step("service logs", lambda: until_logged(web))
step("service scaled", lambda: scale(0))
step("network remove, used", network.remove)
step("service remove", web.remove)
step("service inspect, removed", lambda: client.services.get(web.id))
step("secret remove", secret.remove)
step("config remove", config.remove)
end = time.monotonic() + WAIT_S
# An Engine refuses to remove a network while tasks on it are ending, so the removal is repeated.
while step("network remove", network.remove) and time.monotonic() < end:
    time.sleep(0.1)

print(json.dumps(results))
