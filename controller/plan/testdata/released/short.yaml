apiVersion: homelab/v1
name: home
networks:
  lan: {range: 192.0.2.20-192.0.2.49}
guests:
  web:
    cpus: 2
