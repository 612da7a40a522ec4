# Three nodes that form a cluster by themselves. Create the secret first: see ../../docs/install-kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [services.yaml, statefulset.yaml, disruption.yaml]
configurations: [names.yaml]
labels:
  - pairs: { app.kubernetes.io/name: portcullis }
    includeSelectors: true
images:
  # Set newName to the image in your registry.
  - { name: portcullis, newName: portcullis, newTag: 0.6.0 }
