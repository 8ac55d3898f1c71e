# docs/kubernetes.md explains how to use this chart. Set image, and config.services or ingress.enabled.

# An image of Jetway, such as registry.example.com/jetway:0.5.0
#image:

# This is loadbalancer.conf, see docs/configuration.md. Helm adds your keys to these.
# Put quotes around texts that look like something else, above all names of tenants and values
# of headers. Or else Helm changes 007 to 7, 1.10 to 1.1, and no or off to false.
# The chart reads ports, namespaces and Deployments here, so write these without variables.
config:
  loadbalancer:
    name: "${HOSTNAME}"                     # the name of the pod
    listeners:                              # if only the IP of an address changes, run kubectl rollout restart
      - {address: ":8080", public_port: 80}
      # For HTTPS, name the Secret with your certificate in "files", and add:
      #- {address: ":8443", public_port: 443, tls: {certificates: [{cert_file: tls.crt, key_file: tls.key}]}}
    timeouts: {drain: 30s}                  # with the unit s, m or h, and without a space or variable
    state_dir: /tmp/state                   # ends with the pod, unless persistence is enabled
    apply_large_changes: true               # Kubernetes never delivers half of a file
  membership:
    kubernetes: {}
  standby:
    listen: "0.0.0.0:7947"
    key_file: peer.key
  services: {}
    #shop:
      #hosts: [shop.example.com]
      #domains:
        #shop: {}                           # the pods of the Service "shop"

# Serve Ingress and Gateway API objects, see docs/ingress.md. Their class has the name of the release.
ingress:
  enabled: false
  default: false                            # true: also Ingress objects without a class

# More files for the folder of loadbalancer.conf, such as certificates and tenants.csv.
# These are the "sources" of a projected volume of Kubernetes.
files: []
  #- secret: {name: shop-tls}
  #- configMap: {name: tenants}

# Name of your own Secret with the file peer.key. Without it, Helm makes a key.
# In a release that runs, it must begin with the key in use, see docs/kubernetes.md.
secret: ""

# Orders, revoked keys, certificates and bills outlive a rolling restart. With one of the
# next two values, they also outlive the end of all pods. With stored tenants, API keys or
# quotas, you must set persistence.enabled or database.secret.

# A volume for each load balancer, in a StatefulSet
persistence:
  #enabled: true                            # false: you accept the loss
  size: 2Gi
  storageClass: ""                          # empty: the default one

# PostgreSQL for all load balancers
database:
  secret: ""                                # name of your Secret with the connection string
  key: dsn                                  # its key there; for CloudNativePG: uri

replicas: 2

# A HorizontalPodAutoscaler for the load balancers, instead of replicas
autoscaling:
  enabled: false
  minReplicas: 2
  maxReplicas: 10
  targetCPUUtilizationPercentage: 70        # of container.resources.requests; 0: not by CPU
  targetMemoryUtilizationPercentage: 0
  behavior: {}

# true: a load balancer on the public ports of each node, instead of replicas and service.
# It cannot have persistence. On a single node, its state outlives a restart only with database.
daemonSet: false

# The Service for clients
service:
  annotations: {}
  spec:
    type: LoadBalancer
    externalTrafficPolicy: Local            # Jetway sees the addresses of the clients

# Public ports that are also open for UDP, such as [443] for a listener with http3.
# Set it only when you install. For a release that runs, see docs/kubernetes.md.
udpPorts: []

podAnnotations: {}
podLabels: {}

serviceAccount:
  create: true                              # false: it exists; the chart still gives it its rights
  name: ""                                  # empty: that of the release
  annotations: {}

# Beside the volumes "config", "tmp" and "state"
extraVolumes: []
extraVolumeMounts: []

# More keys for the spec of the pods, such as nodeSelector, and for their container
pod: {}
container:
  resources:
    requests: {cpu: 500m, memory: 256Mi}

# Lets the Prometheus operator collect metrics. A Secret of your own then also needs the files
# admin.crt, admin.key, admin.tokens and prometheus.token, see docs/metrics.md.
# It replaces address, tls and token_file in config.loadbalancer.admin.
serviceMonitor:
  enabled: false
  labels: {}
