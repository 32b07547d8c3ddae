#!/usr/bin/env bash
# Follows docs/cluster.md on three machines, and breaks them under load. Each machine has its own Docker daemon.
# Usage: cluster.sh IMAGE COMPOSE_FILE, both from `odeon new my-shop`.
source "$(dirname "$0")/machines.sh"
source "$root/tests/containers/load.sh"

compose() { if docker compose version >/dev/null 2>&1; then docker compose "$@"; else docker-compose "$@"; fi; }
address_of() { echo "10.0.0.$1"; }

until_recovered() {
  local machine
  for machine in 1 2 3; do
    wait_for "h$machine to be ready" http $machine /readyz
    wait_for "failover on h$machine" has '"failover":true' http $machine /v1/status
  done
  until_load_continues "$1"
}

for machine in 1 2 3; do
  start_machine $machine
  cp "$2" $machine/odeon/compose.yaml
  if [ $machine = 1 ]; then on 1 follow_the_manual 'Create the secrets'; else cp -r 1/odeon/secrets $machine/odeon; fi
  printf '%s\n' ODEON_IMAGE=shop:1 ODEON_JOIN=10.0.0.1,10.0.0.2,10.0.0.3 ODEON_NAME=h$machine ODEON_ADDRESS=10.0.0.$machine \
    ODEON_BACKUP_EVERY=5s ODEON_BACKUP_KEEP=2 >$machine/odeon/.env
done
on 1 docker run -d --name lone shop:1 agent --bootstrap --data /var/lib/odeon
wait_for "the warning about NAT" has 'without --advertise' on 1 sh -c 'docker exec lone /odeon token create 2>&1'
on 1 docker rm -f lone
for machine in 3 1 2; do on $machine follow_the_manual 'in any order'; done
start_load
until_recovered "the first start"

# Docker restarts a container after a crash, but not after `docker kill`.
kill -KILL "$(on 2 docker inspect -f '{{.State.Pid}}' "$(on 2 compose ps -q)")"
wait_for "the restart" has 1 on 2 docker inspect -f '{{.RestartCount}}' "$(on 2 compose ps -a -q)"
until_recovered "a killed container"

# At boot, Docker can start before the machine has its address.
on 3 compose stop -t 0
ip -n m3 address delete 10.0.0.3/24 dev eth0
on 3 compose up -d
wait_for "a failed start" has '^[1-9]' on 3 docker inspect -f '{{.RestartCount}}' "$(on 3 compose ps -a -q)"
ip -n m3 address add 10.0.0.3/24 dev eth0
until_recovered "a late address"

leader=$(http 1 /v1/status | sed 's/.*"leader":"h\(.\)".*/\1/')
on "$leader" compose kill
on "$leader" follow_the_manual 'keep the backups'
on "$leader" compose up -d
until_recovered "the leader's deleted volume"

for machine in 1 2 3; do
  printf 'FROM shop:1\nENV VERSION=2\n' | on $machine docker build -q -t shop:2 -
  on $machine follow_the_manual 'one machine at a time' >update.log 2>&1 || { tail update.log; exit 1; }
  has shop:2 on $machine docker ps --format '{{.Image}}'
done
until_recovered "a new image"

for machine in 1 2 3; do on $machine compose down -t 0; done
for machine in 2 3 1; do on $machine compose up -d; done
until_recovered "a restart of everything"

mkdir -p 1/odeon/target/static/release
on 1 docker cp "$(on 1 compose ps -q):/worker" target/static/release/shop
on 1 follow_the_manual 'only after that'
until_recovered "the first deployment"

stop_load
for machine in 1 2 3; do has "^$expected$" total $machine; done

newest_backup() { find 1/docker/volumes/odeon_backups/_data -name '*.backup' -newermt "$1" | sort | tail -n 1 | grep .; }
# A backup that is written one interval from now has begun after the last addition.
later=$(date -d '+6 seconds' --iso-8601=seconds)
wait_for "a scheduled backup" newest_backup "$later"
cp "$(newest_backup "$later")" 2/odeon/odeon.backup
on 3 follow_the_manual 'a backup at any time'
for machine in 1 2 3; do on $machine compose down -v -t 0; done
on 2 follow_the_manual 'restore a backup on one'
for machine in 1 3; do on $machine compose up -d; done
wait_for "failover after the restore" has '"failover":true' http 1 /v1/status
wait_for "the restored count" has "^$expected$" total 1
echo "cluster: all $expected acknowledged additions have survived, also in a scheduled backup"
