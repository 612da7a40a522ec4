# The values from which `generate` writes deploy/kubernetes. They keep the objects and selectors of earlier releases.
fullnameOverride: portcullis
releaseLabels: false
serviceAccount: { create: false }
networkPolicy: { enabled: false }
monitoring: { enabled: true }
