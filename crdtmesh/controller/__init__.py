"""The Kubernetes controller: runs meshes and their applications from Spawn's resources.

`resources` reads the resources, `objects` and `pods` translate them to Kubernetes objects, and `scaling` decides which
pods vote and which pod is changed next. These modules do no I/O. `systems` and `activators` apply their results, and
`service` runs both under kopf. Only `service` imports kopf, and only `render` imports PyYAML.
"""
