# A backup of the EtcdCluster main in a bucket, every night. For other clouds the Secret has the variables that their own tools read, such as
# GOOGLE_SERVICE_ACCOUNT_KEY, or AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY.
apiVersion: v1
kind: Secret
metadata:
  name: s3-credentials
stringData:
  AWS_ACCESS_KEY_ID: CHANGE-ME
  AWS_SECRET_ACCESS_KEY: CHANGE-ME
  AWS_REGION: eu-central-1
  # For a store that is not Amazon's.
  # AWS_ENDPOINT_URL: https://s3.example
  # Public keys of age, for which the backups are encrypted.
  # AGE_RECIPIENTS: age1…
---
apiVersion: quorate.dev/v1alpha1
kind: EtcdBackupSchedule
metadata:
  name: main-nightly
spec:
  clusterRef:
    name: main
  store:
    url: s3://backups/etcd
    secretRef:
      name: s3-credentials
  schedule: "17 3 * * *"
  timeZone: Europe/Berlin
  keep: 30
