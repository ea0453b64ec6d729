"""
Tries the calls for standalone containers that Docker's own Python package provides, and prints their results. The
Engine at DOCKER_HOST must have the image `web:1`. `transcripts/clients.txt` contains the output of a real Engine.
"""
import io
import tarfile

import docker

client = docker.from_env(version="1.41")
containers, images = client.containers, client.images

print("run", containers.run("web:1", "echo hello", remove=True, network_mode="none"))
try:
    containers.run("web:1", "sh -c 'echo bad >&2; exit 3'", labels=["python"], network_mode="none")
except docker.errors.ContainerError as error:
    print("failed run", error.exit_status, error.stderr)

image, _ = images.build(fileobj=io.BytesIO(b"FROM web:1\nSTOPSIGNAL KILL"), tag="python:1", rm=True)
network = client.networks.create("python")
print("build", image.tags, "network", network.attrs["Driver"])
box = containers.run("python:1", detach=True, name="box", network="python")
print("exec", tuple(box.exec_run("sh -c 'echo 1 > /file; echo out; exit 2'")), "image", box.image.tags)
print("diff", box.diff())
print("export", tarfile.open(fileobj=io.BytesIO(b"".join(box.export()))).extractfile("file").read())
print("commit", box.commit("python", "2").tags)
box.update(mem_limit="64m", memswap_limit="64m")
box.rename("renamed")
for action in (box.pause, box.unpause, box.restart, box.stop):
    action()
    box.reload()
    print(action.__name__, box.name, box.status, box.attrs["HostConfig"]["Memory"])
box.remove()

copy = containers.create("python:2", "cat /file", labels=["python"], network_mode="none")
copy.start()
print("wait", copy.wait()["StatusCode"], copy.logs())
print("prune", len(containers.prune({"label": "python"})["ContainersDeleted"]))
network.remove()
for name in ("python:2", "python:1"):
    images.remove(name)
