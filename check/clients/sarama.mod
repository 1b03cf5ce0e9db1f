module sarama

go 1.26.0

require (
	github.com/IBM/sarama v1.62.0
	github.com/xdg-go/scram v1.4.1
)
