#!/usr/bin/env bash
# Applies deploy/kubernetes.yaml to a real API server, and runs the stored arguments and probes in containers. There is no kubelet.
# Usage: kubernetes.sh IMAGE, with etcd, kube-apiserver and kubectl on the PATH.
source "$(dirname "$0")/machines.sh"

kubectl() { command kubectl --kubeconfig /dev/null --cache-dir cache --server https://10.0.0.254:6443 --token test --certificate-authority certs/apiserver.crt "$@"; }
field() { kubectl get statefulset odeon -o "jsonpath={.spec.template.spec.containers[0].$1}"; }
openssl genrsa -out accounts.key 2048
echo test,test,1,system:masters >tokens.csv
etcd --data-dir etcd >etcd.log 2>&1 &
kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 10.0.0.254 --cert-dir certs --token-auth-file tokens.csv \
  --service-cluster-ip-range 10.96.0.0/24 --service-account-issuer test --service-account-key-file accounts.key \
  --service-account-signing-key-file accounts.key >apiserver.log 2>&1 &
start_machine 1
on 1 follow_the_manual 'Create the secrets'
wait_for "the API server" kubectl label namespace default pod-security.kubernetes.io/warn=restricted
kubectl create secret generic odeon --from-file 1/odeon/secrets
kubectl apply --validate=strict --warnings-as-errors -f "$root/deploy/kubernetes.yaml"

read -ra arguments <<<"$(field 'args[*]')"
on 1 docker network create --subnet 10.1.0.0/24 pods
# Usage: start_pod NUMBER LAST_BYTE_OF_ITS_ADDRESS
start_pod() {
  on 1 docker run -d --name "odeon-$1" --network pods --ip "10.1.0.$2" --network-alias "odeon-$1.odeon-hosts" --cap-drop ALL \
    -v "data-$1:/var/lib/odeon" -v "$MACHINES/1/odeon/secrets:/secrets:ro" shop:1 "${arguments[@]//'$(POD)'/odeon-$1}"
}
# Usage: probe KIND LAST_BYTE_OF_THE_ADDRESS
probe() {
  nsenter --net=/run/netns/m1 curl -s --max-time 5 -o /dev/null -w '%{http_code}' \
    "http://10.1.0.$2:$(field "$1Probe.httpGet.port")$(field "$1Probe.httpGet.path")"
}

start_pod 0 10
wait_for "the startup probe" has 200 probe startup 10
has 200 probe liveness 10
has 503 probe readiness 10
for pod in 1 2; do start_pod $pod 1$pod; done
for pod in 0 1 2; do wait_for "odeon-$pod to be ready" has 200 probe readiness 1$pod; done
on 1 docker exec odeon-0 /odeon ask my-shop.counter/visits Add '{"by": 3}'
wait_for "failover" has 'failover +yes' on 1 docker exec odeon-0 /odeon status

# All pods return with other addresses, and one without its volume.
on 1 docker rm -f odeon-{0,1,2}
on 1 docker volume rm data-1
for pod in 0 1 2; do start_pod $pod 2$pod; done
for pod in 0 1 2; do wait_for "odeon-$pod to be ready again" has 200 probe readiness 2$pod; done
has '^3$' on 1 docker exec odeon-1 /odeon ask my-shop.counter/visits Count
echo "kubernetes: the API server accepts the manifest, and its pods form and repair a cluster"
