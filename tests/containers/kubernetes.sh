#!/usr/bin/env bash
# Runs deploy/kubernetes.yaml on Kubernetes. Under load, it goes through an eviction, a deleted volume, a new image and a full restart.
# Usage: kubernetes.sh IMAGE, with Kubernetes, etcd and CoreDNS on the PATH.
source "$(dirname "$0")/machines.sh"
source "$root/tests/containers/kubernetes_node.sh"
source "$root/tests/containers/load.sh"

# All requests go through the service.
address_of() { echo "$service"; }

until_recovered() {
  local pod
  for pod in odeon-{0,1,2}; do
    wait_for "$pod to be ready" kubectl wait --for condition=Ready "pod/$pod"
    wait_for "failover on $pod" has 'failover +yes' kubectl exec $pod -- /odeon status
  done
  until_load_continues "$1"
}

# Removes a pod in the same way as `kubectl drain`.
evict() {
  echo "{\"apiVersion\": \"policy/v1\", \"kind\": \"Eviction\", \"metadata\": {\"name\": \"$1\"}}" |
    kubectl create --raw "/api/v1/namespaces/default/pods/$1/eviction" -f -
}

on 1 follow_the_manual 'Create the secrets'
kubectl create secret generic odeon --from-file 1/odeon/secrets
sed 's|registry.example.com/||' "$root/deploy/kubernetes.yaml" | kubectl apply --validate=strict --warnings-as-errors -f -
service=$(kubectl get service odeon -o 'jsonpath={.spec.clusterIP}')
start_load
until_recovered "the first start"

wait_for "an eviction" evict odeon-0
has 'disruption budget' echo "$(evict odeon-1 2>&1)"
kubectl wait --for delete --timeout 90s pod/odeon-0
until_recovered "an eviction"

kubectl delete --timeout 90s pvc/data-odeon-1 pod/odeon-1
until_recovered "a deleted volume"
has 'the new host odeon-1, which replaces it' kubectl exec odeon-0 -- /odeon events

kubectl set image statefulset/odeon agent=shop:2
kubectl rollout status --timeout 300s statefulset/odeon
until_recovered "a new image"

# All pods return with other addresses.
kubectl delete pods --all --now
until_recovered "a restart of everything"

stop_load
has "^$expected$" total 1
has '"problems":\[\]' http 1 /v1/status
kubectl delete --cascade=foreground --timeout 90s statefulset/odeon
echo "kubernetes: all $expected acknowledged additions have survived"
