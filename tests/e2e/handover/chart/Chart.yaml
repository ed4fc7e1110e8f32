apiVersion: v2
name: etcd
version: 1.0.0
description: An etcd that behaves like that of Bitnami's chart, for the stories of handovers
