"""The deployment on a real Kubernetes, whichever `kubectl` points to, in a namespace of its own."""
